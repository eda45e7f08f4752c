//! Sends spans to the collector with OpenTelemetry's OTLP exporter and outboxd's HTTP client.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{Protocol, WithExportConfig, WithHttpConfig};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use parking_lot::Mutex;
use prost::Message;
use ureq::Agent;
use ureq::http::{HeaderMap, Uri, header};

use super::ExportSettings;
use crate::model::{Finding, advice};

const MAX_RESPONSE_BYTES: u64 = 64 * 1024;
const GRPC_PORT: u16 = 4317;

/// A blocking client for one collector. It is displayed without its URL's credentials and path.
pub(super) struct CollectorClient {
    exporter: opentelemetry_otlp::SpanExporter,
    transport: Arc<Transport>,
    endpoint: Uri,
    protocol: Protocol,
}

struct Transport {
    agent: Agent,
    headers: HeaderMap,
    /// The outcome of the last request, whose details the exporter does not return.
    last_response: Mutex<Option<Result<Response<Bytes>, String>>>,
}

impl CollectorClient {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// Returns a warning if OpenTelemetry's exporter rejects the settings.
    pub(super) fn new(settings: &ExportSettings) -> Result<Self, Finding> {
        let config = Agent::config_builder()
            .timeout_global(Some(settings.timeout))
            .http_status_as_error(false)
            .max_redirects(0)
            .tls_config(settings.tls.clone());
        let transport = Arc::new(Transport {
            agent: config.build().into(),
            headers: settings.headers.clone(),
            last_response: Mutex::default(),
        });
        let mut builder = opentelemetry_otlp::SpanExporter::builder()
            .with_http()
            .with_shared_http_client(Arc::clone(&transport) as _)
            .with_endpoint(settings.endpoint.to_string())
            .with_protocol(settings.protocol)
            .with_timeout(settings.timeout);
        if let Some(compression) = settings.compression {
            builder = builder.with_compression(compression);
        }
        // The error can quote the endpoint.
        let mut exporter = builder.build().map_err(|_| {
            let message = "Spans are not exported: the exporter's settings are invalid.";
            Finding::warning(message, advice("check the OTEL_EXPORTER_OTLP_* variables"))
        })?;
        exporter.set_resource(&settings.resource);
        Ok(Self {
            exporter,
            transport,
            endpoint: settings.endpoint.clone(),
            protocol: settings.protocol,
        })
    }

    /// Sends one batch, with retries. Returns the number of spans that the collector rejected.
    ///
    /// # Errors
    /// Returns a warning if the collector did not accept the request.
    pub(super) fn export(&self, spans: Vec<SpanData>) -> Result<usize, Finding> {
        let result = futures_executor::block_on(self.exporter.export(spans));
        let response = self.transport.last_response.lock().take();
        let (reason, status) = match (response, result) {
            (Some(Ok(response)), Ok(())) => {
                return Ok(self.count_rejected(response.body()).unwrap_or_default());
            }
            (Some(Ok(response)), Err(_)) => {
                let status = response.status();
                (format!("HTTP status {status}"), status.as_u16())
            }
            (Some(Err(reason)), _) => (reason, 0),
            (None, _) => ("the batch could not be encoded".to_owned(), 0),
        };
        let fix = select_fix(status, &self.endpoint);
        let message = format!("Cannot export spans to {self}: {reason}. Delivery is not affected.");
        Err(Finding::warning(message, advice(fix)))
    }

    fn count_rejected(&self, body: &[u8]) -> Option<usize> {
        if self.protocol == Protocol::HttpJson {
            let response: serde_json::Value = serde_json::from_slice(body).ok()?;
            // A 64-bit integer can be written as a number or as a string.
            let count = response.pointer("/partialSuccess/rejectedSpans")?;
            return count.to_string().trim_matches('"').parse().ok();
        }
        let response = ExportTraceServiceResponse::decode(body).ok()?;
        response.partial_success?.rejected_spans.try_into().ok()
    }
}

/// Returns the fix for a failed request. `status` is 0 if there was no HTTP response.
fn select_fix(status: u16, endpoint: &Uri) -> &'static str {
    match status {
        401 | 403 => "check the credentials in OTEL_EXPORTER_OTLP_HEADERS",
        413 => "reduce OTEL_BSP_MAX_EXPORT_BATCH_SIZE",
        _ if endpoint.port_u16() == Some(GRPC_PORT) => {
            "port 4317 is normally for gRPC, which outboxd does not support; set OTEL_EXPORTER_OTLP_ENDPOINT \
             to the collector's HTTP port, usually 4318"
        }
        _ => "check OTEL_EXPORTER_OTLP_ENDPOINT, and that the collector accepts OTLP over HTTP",
    }
}

impl fmt::Display for CollectorClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, host) = (self.endpoint.scheme_str(), self.endpoint.host());
        write!(
            f,
            "{}://{}",
            scheme.unwrap_or_default(),
            host.unwrap_or_default()
        )?;
        self.endpoint
            .port_u16()
            .map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl Transport {
    fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, ureq::Error> {
        let (mut parts, body) = request.into_parts();
        // The exporter adds headers from the process environment, which an env file can override.
        let original = std::mem::replace(&mut parts.headers, self.headers.clone());
        for name in [
            header::CONTENT_TYPE,
            header::CONTENT_ENCODING,
            header::USER_AGENT,
        ] {
            if let Some(value) = original.get(&name) {
                parts.headers.insert(name, value.clone());
            }
        }
        let response = self.agent.run(Request::from_parts(parts, &body[..]))?;
        let (parts, mut body) = response.into_parts();
        // The status decides the outcome, so a body that cannot be read is ignored.
        let body = body.with_config().limit(MAX_RESPONSE_BYTES).read_to_vec();
        Ok(Response::from_parts(parts, body.unwrap_or_default().into()))
    }
}

/// Blocks, which is harmless because only [`CollectorClient::export`] polls the future.
#[async_trait]
impl HttpClient for Transport {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let response = self.send(request).map_err(|error| error.to_string());
        *self.last_response.lock() = Some(response.clone());
        Ok(response?)
    }
}

/// Omits the headers, which can contain secrets.
impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_on_the_grpc_port_suggests_the_http_port() {
        let fix = |status, url| select_fix(status, &Uri::from_static(url));
        assert!(fix(0, "http://c:4317/v1/traces").ends_with("HTTP port, usually 4318"));
        assert!(fix(415, "https://c:4317/v1/traces").contains("gRPC"));
        assert!(fix(401, "http://c:4317/v1/traces").contains("credentials"));
        assert!(!fix(0, "http://c:4318/v1/traces").contains("gRPC"));
    }
}
