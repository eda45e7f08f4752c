//! Log level changes at runtime.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::{EnvFilter, reload};

/// The process-wide log filter and its reload handle.
static FILTER: Mutex<Option<Filter>> = Mutex::new(None);

struct Filter {
    /// The directives that apply to modules without an override.
    root: String,
    /// Per-module overrides.
    modules: BTreeMap<String, String>,
    apply: Box<dyn Fn(EnvFilter) -> Result<(), reload::Error> + Send>,
}

/// Parses directives. Two clients stay silent, because they log users' data: that of AMQP each
/// returned message, and that of SQL Server each error with its values. outboxd reports their errors.
/// The latter also warns of weak TLS settings on every connection, which outboxd does once.
pub(super) fn parse_filter(directives: &str) -> Result<EnvFilter, ParseError> {
    Ok(EnvFilter::try_new(directives)?
        .add_directive("lapin=off".parse()?)
        .add_directive("tiberius::client=off".parse()?)
        .add_directive("tiberius::tds::stream=off".parse()?))
}

/// Registers the initial directives and the reload handle.
pub(super) fn register<S: 'static>(directives: String, handle: reload::Handle<EnvFilter, S>) {
    let filter = Filter {
        root: directives,
        modules: BTreeMap::new(),
        apply: Box::new(move |filter| handle.reload(filter)),
    };
    *FILTER.lock() = Some(filter);
}

/// Returns the per-module levels that were set at runtime.
pub(super) fn module_levels() -> BTreeMap<String, String> {
    let filter = FILTER.lock();
    let modules = filter.as_ref().map(|filter| filter.modules.clone());
    modules.unwrap_or_default()
}

/// Sets the level of `module`, or the root level if `module` is `None`.
///
/// # Errors
/// Fails if the module or the level is invalid, or if logging is not initialised.
pub(super) fn set(module: Option<&str>, level: &str) -> Result<(), String> {
    let mut filter = FILTER.lock();
    let Some(filter) = filter.as_mut() else {
        return Err("logging is not initialised".to_owned());
    };
    let (mut root, mut modules) = (filter.root.clone(), filter.modules.clone());
    match module {
        None => level.clone_into(&mut root),
        Some(module) => drop(modules.insert(module.to_owned(), level.to_owned())),
    }
    let mut directives = vec![root.clone()];
    directives.extend(
        modules
            .iter()
            .map(|(module, level)| format!("{module}={level}")),
    );
    let new_filter = parse_filter(&directives.join(",")).map_err(|error| error.to_string())?;
    (filter.apply)(new_filter).map_err(|error| error.to_string())?;
    (filter.root, filter.modules) = (root, modules);
    Ok(())
}
