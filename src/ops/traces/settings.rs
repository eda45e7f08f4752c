//! The standard `OTEL_*` environment variables.
//!
//! A problem with them is a warning and never stops delivery, because platforms set them for every
//! process. Messages quote neither endpoints nor headers, which can contain secrets.

use std::path::Path;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_otlp::{Compression, Protocol};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::Sampler;
use percent_encoding::percent_decode_str;
use ureq::http::{HeaderMap, HeaderName, HeaderValue, Uri};
use ureq::tls::TlsConfig;

use crate::model::finding::Finding;
use crate::model::{Propagation, advice};
use crate::tls;

const DEFAULT_ENDPOINT: &str = "http://localhost:4318";
/// The standard's 2048 would not hold the acknowledgements of one full ack window.
const DEFAULT_QUEUE_SIZE: u32 = 16_384;
/// Standard variables that would affect spans, but are not read.
const UNSUPPORTED: [&str; 6] = [
    "OTEL_CONFIG_FILE",
    "OTEL_EXPERIMENTAL_CONFIG_FILE",
    "OTEL_ATTRIBUTE_COUNT_LIMIT",
    "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT",
    "OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT",
    "OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT",
];

/// The settings of the span exporter.
pub(crate) struct ExportSettings {
    pub(super) endpoint: Uri,
    pub(super) protocol: Protocol,
    pub(super) compression: Option<Compression>,
    pub(super) headers: HeaderMap,
    pub(super) tls: TlsConfig,
    /// The limit for a request and its retries, or `Duration::MAX` if there is none.
    pub(super) timeout: Duration,
    pub(super) resource: Resource,
    /// `None` follows the event's sampling flag. Every span has a parent, so that is what all
    /// parent-based samplers do.
    pub(super) sampler: Option<Sampler>,
    pub(super) queue_size: usize,
    pub(super) batch_size: usize,
    pub(super) delay: Duration,
}

impl ExportSettings {
    /// Reads the settings and returns them with any warnings. They are `None` if export is not
    /// requested or not possible.
    pub(crate) fn from_variables<'e>(
        get: impl Fn(&str) -> Option<&'e str>,
    ) -> (Option<Self>, Vec<Finding>) {
        let mut variables = Variables {
            get: &get,
            warnings: Vec::new(),
        };
        (variables.read(), variables.warnings)
    }
}

struct Variables<'g, 'e> {
    get: &'g dyn Fn(&str) -> Option<&'e str>,
    warnings: Vec<Finding>,
}

/// The name and value of a variable that is set.
type Variable<'e> = (String, &'e str);

impl<'e> Variables<'_, 'e> {
    fn read(&mut self) -> Option<ExportSettings> {
        let is_disabled = self.choice(self.get("OTEL_SDK_DISABLED"), &["true", "false"]);
        if is_disabled == Some("true") {
            return None;
        }
        self.warn_unsupported();
        if !self.is_requested() {
            return None;
        }
        let compression = self.choice(self.otlp("COMPRESSION"), &["gzip", "none"]);
        let timeout = self.timeout(self.otlp("TIMEOUT"), 10_000);
        let timeout = timeout.min(self.timeout(self.get("OTEL_BSP_EXPORT_TIMEOUT"), 30_000));
        let queue_size = self.number(self.get("OTEL_BSP_MAX_QUEUE_SIZE"), DEFAULT_QUEUE_SIZE);
        let batch_size = self.number(self.get("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"), 512);
        let delay = self.number(self.get("OTEL_BSP_SCHEDULE_DELAY"), 5000);
        Some(ExportSettings {
            protocol: self.protocol()?,
            endpoint: self.endpoint()?,
            tls: self.tls()?,
            compression: (compression == Some("gzip")).then_some(Compression::Gzip),
            headers: self.headers(),
            timeout,
            resource: self.resource(),
            sampler: self.sampler(),
            queue_size: queue_size as usize,
            batch_size: batch_size.min(queue_size) as usize,
            delay: Duration::from_millis(delay.into()),
        })
    }

    /// Returns a variable, unless it is absent or blank.
    fn get(&self, name: &str) -> Option<Variable<'e>> {
        let value = (self.get)(name)?.trim();
        (!value.is_empty()).then(|| (name.to_owned(), value))
    }

    /// Returns an exporter variable. The one for traces overrides the one for all signals.
    fn otlp(&self, suffix: &str) -> Option<Variable<'e>> {
        let specific = self.get(&format!("OTEL_EXPORTER_OTLP_TRACES_{suffix}"));
        specific.or_else(|| self.get(&format!("OTEL_EXPORTER_OTLP_{suffix}")))
    }

    fn warn(&mut self, message: String, fix: impl Into<String>) {
        self.warnings.push(Finding::warning(message, advice(fix)));
    }

    /// Reports why spans cannot be exported, and returns `None`.
    fn disable<T>(&mut self, reason: &str, fix: impl Into<String>) -> Option<T> {
        let message = format!("Spans are not exported: {reason}. Trace contexts are passed on.");
        self.warn(message, fix);
        None
    }

    fn choice(
        &mut self,
        variable: Option<Variable<'e>>,
        choices: &[&'static str],
    ) -> Option<&'static str> {
        let (name, value) = variable?;
        let choice = choices.iter().find(|it| it.eq_ignore_ascii_case(value));
        if choice.is_none() {
            let message = format!("{name} is ignored, because {value:?} is not supported.");
            self.warn(message, format!("use one of: {}", choices.join(", ")));
        }
        choice.copied()
    }

    fn number(&mut self, variable: Option<Variable<'e>>, default: u32) -> u32 {
        let Some((name, value)) = variable else {
            return default;
        };
        let number = value.parse().ok().filter(|number| *number > 0);
        number.unwrap_or_else(|| {
            let message = format!("{name} is ignored, because {value:?} is not a valid number.");
            self.warn(
                message,
                format!("specify a positive integer, such as {default}"),
            );
            default
        })
    }

    /// Reads a timeout, for which 0 means no limit.
    fn timeout(&mut self, variable: Option<Variable<'e>>, default: u32) -> Duration {
        match variable {
            Some((_, value)) if value.parse() == Ok(0_u32) => Duration::MAX,
            variable => Duration::from_millis(self.number(variable, default).into()),
        }
    }

    /// Returns whether a list contains `supported`, and warns about its other entries.
    fn has_entry(&mut self, (name, list): Variable<'e>, supported: &str, silent: &[&str]) -> bool {
        let entries = Vec::from_iter(list.split(',').map(|it| it.trim().to_ascii_lowercase()));
        for entry in entries
            .iter()
            .filter(|it| *it != supported && !silent.contains(&it.as_str()))
        {
            let message = format!("The entry {entry:?} of {name} is not supported and is ignored.");
            self.warn(message, format!("set {name}={supported}"));
        }
        entries.iter().any(|entry| entry == supported)
    }

    fn warn_unsupported(&mut self) {
        for name in UNSUPPORTED {
            if self.get(name).is_some() {
                let message = format!("{name} is not supported and is ignored.");
                self.warn(message, "remove this variable");
            }
        }
        if let Some(propagators) = self.get(Propagation::VARIABLE) {
            let others = Propagation::PROPAGATORS.map(|(name, _)| name);
            self.has_entry(propagators, "tracecontext", &others);
        }
    }

    fn is_requested(&mut self) -> bool {
        match self.get("OTEL_TRACES_EXPORTER") {
            Some(exporters) => self.has_entry(exporters, "otlp", &["none"]),
            None => self.otlp("ENDPOINT").is_some(),
        }
    }

    fn protocol(&mut self) -> Option<Protocol> {
        let Some((name, value)) = self.otlp("PROTOCOL") else {
            return Some(Protocol::HttpBinary);
        };
        match value.to_ascii_lowercase().as_str() {
            "http/protobuf" => Some(Protocol::HttpBinary),
            "http/json" => Some(Protocol::HttpJson),
            _ => self.disable(
                &format!("{name} is {value:?}, but outboxd supports only OTLP over HTTP"),
                format!("set {name}=http/protobuf and use the collector's HTTP port, usually 4318"),
            ),
        }
    }

    fn endpoint(&mut self) -> Option<Uri> {
        let default = || (String::new(), DEFAULT_ENDPOINT);
        let (name, value) = self.otlp("ENDPOINT").unwrap_or_else(default);
        let url = match name.contains("TRACES") {
            true => value.to_owned(),
            false => {
                let (base, query) = value.split_at(value.find('?').unwrap_or(value.len()));
                format!("{}/v1/traces{query}", base.trim_end_matches('/'))
            }
        };
        let is_http = |uri: &Uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.host().is_some_and(|host| !host.is_empty())
        };
        url.parse().ok().filter(is_http).or_else(|| {
            let reason = format!("{name} is not an http or https URL");
            self.disable(&reason, "specify a URL such as http://collector:4318")
        })
    }

    fn tls(&mut self) -> Option<TlsConfig> {
        let [ca, chain, key] = ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"]
            .map(|suffix| self.otlp(suffix).map(|(_, path)| Path::new(path)));
        let config = match chain.is_some() == key.is_some() {
            true => tls::http_config_from_files(ca, chain.zip(key)),
            false => Err("a client certificate and its key must be set together".to_owned()),
        };
        let fix = "check OTEL_EXPORTER_OTLP_CERTIFICATE, OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and \
            OTEL_EXPORTER_OTLP_CLIENT_KEY";
        config.map_or_else(|reason| self.disable(&reason, fix), Some)
    }

    /// Parses a list of `name=value` entries with percent-encoded values, skipping invalid ones.
    fn pairs<T>(
        &mut self,
        variable: Option<Variable<'e>>,
        convert: impl Fn(&str, &str) -> Option<T>,
    ) -> Vec<T> {
        let (name, list) = variable.unwrap_or_default();
        let parse = |entry: &str| {
            let (key, value) = entry.split_once('=')?;
            let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
            convert(Some(key.trim()).filter(|key| !key.is_empty())?, &value)
        };
        let mut pairs = Vec::new();
        for (number, entry) in (1..).zip(list.split(',')) {
            match parse(entry) {
                Some(pair) => pairs.push(pair),
                None if entry.trim().is_empty() => {}
                None => self.warn(
                    format!("Entry {number} of {name} is invalid and is ignored."),
                    "write each entry as name=value, and a comma in a value as %2C",
                ),
            }
        }
        pairs
    }

    fn headers(&mut self) -> HeaderMap {
        let headers = self.pairs(self.otlp("HEADERS"), |name, value| {
            let mut value = HeaderValue::from_str(value).ok()?;
            value.set_sensitive(true);
            Some((name.parse::<HeaderName>().ok()?, value))
        });
        headers.into_iter().collect()
    }

    fn resource(&mut self) -> Resource {
        let attributes = self.pairs(self.get("OTEL_RESOURCE_ATTRIBUTES"), |name, value| {
            Some(KeyValue::new(name.to_owned(), value.to_owned()))
        });
        let name = self.get("OTEL_SERVICE_NAME");
        Resource::builder_empty()
            .with_detector(Box::new(TelemetryResourceDetector))
            .with_service_name("outboxd")
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_attributes(attributes)
            .with_attributes(name.map(|(_, name)| KeyValue::new("service.name", name.to_owned())))
            .build()
    }

    fn sampler(&mut self) -> Option<Sampler> {
        let names = [
            "always_on",
            "always_off",
            "traceidratio",
            "parentbased_always_on",
            "parentbased_always_off",
            "parentbased_traceidratio",
        ];
        match self.choice(self.get("OTEL_TRACES_SAMPLER"), &names)? {
            "always_on" => Some(Sampler::AlwaysOn),
            "always_off" => Some(Sampler::AlwaysOff),
            "traceidratio" => Some(Sampler::TraceIdRatioBased(self.ratio().unwrap_or(1.0))),
            _ => None,
        }
    }

    fn ratio(&mut self) -> Option<f64> {
        let (name, value) = self.get("OTEL_TRACES_SAMPLER_ARG")?;
        let ratio = value.parse().ok().filter(|it| (0.0..=1.0).contains(it));
        if ratio.is_none() {
            let message = format!("{name} is ignored, because {value:?} is not a valid ratio.");
            self.warn(message, "specify a number from 0 to 1");
        }
        ratio
    }
}

#[cfg(test)]
pub(super) mod tests;
