//! Chooses the TLS modes that `init` tries, and the options that it writes for them.

use crate::config::{DatabaseTlsOptions, to_driver_name};
use crate::infer::dialect::SqlFlavour;
use crate::infer::setting::Setting;
use crate::tls::{TlsMode, TlsRequest};

/// Returns the modes to try, the strongest first. `overrides` are the arguments of `--set`.
pub(super) fn list_modes_to_try(
    dialect: SqlFlavour,
    request: &TlsRequest,
    overrides: &[String],
) -> Vec<TlsMode> {
    let mut request = request.clone();
    for (key, value) in overrides.iter().filter_map(|text| text.split_once('=')) {
        if let Some(name) = to_driver_name(key.trim()) {
            // Loading the draft reports an invalid value.
            let _ = request.add(name, value);
        }
    }

    // SQL Server is verified by default.
    if dialect == SqlFlavour::SqlServer {
        return Vec::new();
    }
    if request.has_explicit_mode() {
        return Vec::from_iter(request.mode());
    }
    match request.mode() {
        Some(TlsMode::VerifyIdentity) => vec![TlsMode::VerifyIdentity],
        Some(weakest) => vec![TlsMode::VerifyIdentity, weakest.max(TlsMode::Required)],
        None => vec![
            TlsMode::VerifyIdentity,
            TlsMode::Required,
            TlsMode::Preferred,
        ],
    }
}

/// Returns the options that have the effect of the request. A mode that is only implied is left out.
pub(super) fn list_settings(dialect: SqlFlavour, request: &TlsRequest) -> Vec<Setting> {
    let options = match dialect {
        SqlFlavour::Postgres => DatabaseTlsOptions::POSTGRES,
        SqlFlavour::MySql => DatabaseTlsOptions::MYSQL,
        SqlFlavour::SqlServer => return Vec::new(),
    };

    let mut settings = Vec::new();
    if let Some(mode) = request.mode().filter(|_| request.has_explicit_mode())
        && let Some(name) = options.name_mode(mode)
    {
        let mut setting = Setting::new(options.mode, name);
        if mode == TlsMode::Required && request.authority.is_none() {
            let strongest = options.name_mode(TlsMode::VerifyIdentity);
            setting = setting.explain(format!(
                "The server is not verified. To verify it, name its CA in {}, and use {}.",
                options.authority,
                strongest.unwrap_or_default()
            ));
        }
        settings.push(setting);
    }

    for (option, path) in [
        (options.authority, &request.authority),
        (options.certificate, &request.certificate),
        (options.key, &request.key),
    ] {
        // MySQL has one option for the certificate and its key.
        if let Some(path) = path
            && Setting::find(&settings, option).is_none()
        {
            settings.push(Setting::new(option, path));
        }
    }
    settings
}
