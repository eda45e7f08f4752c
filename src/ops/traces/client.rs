//! Sends spans to the collector with OpenTelemetry's OTLP exporter and outboxd's HTTP client.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{RetryPolicy, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use parking_lot::Mutex;
use ureq::Agent;
use ureq::http::{HeaderMap, Uri, header};

use super::ExportSettings;
use super::reply::Reply;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::tls;

const MAX_RESPONSE_BYTES: u64 = 64 * 1024;
const GRPC_PORT: u16 = 4317;
/// The timeout normally ends the retries. This limit takes about five minutes, so that a failure is
/// also reported without one.
pub(super) const MAX_RETRIES: usize = 200;

/// A blocking client for one collector. It is displayed without its URL's credentials and path.
pub(super) struct CollectorClient {
    exporter: opentelemetry_otlp::SpanExporter,
    transport: Arc<Transport>,
    endpoint: Uri,
    secrets: Vec<String>,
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
    pub(super) fn new(settings: &ExportSettings, retries: usize) -> Result<Self, Finding> {
        let config = Agent::config_builder()
            .timeout_global(Some(settings.timeout).filter(|it| *it != Duration::MAX))
            .proxy(tls::proxy_for(&settings.endpoint.to_string()))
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
            .with_retry_policy(RetryPolicy::default().with_max_retries(retries))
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
            secrets: list_secrets(settings),
        })
    }

    /// Sends one batch, with retries.
    ///
    /// # Errors
    /// Returns a warning if the collector did not accept the request.
    pub(super) fn export(&self, spans: Vec<SpanData>) -> Result<Reply, Finding> {
        let result = futures_executor::block_on(self.exporter.export(spans));
        let response = self.transport.last_response.lock().take();
        let (reason, status) = match (response, result) {
            (Some(Ok(response)), result) => {
                let status = response.status();
                let detail = match (Reply::read(&response, &self.secrets), result) {
                    (Some(reply), Ok(())) => return Ok(reply),
                    (None, Ok(())) => ", but the response is not a collector's".to_owned(),
                    (Some(reply), _) if !reply.reason.is_empty() => format!(": {}", reply.reason),
                    _ => String::new(),
                };
                (format!("HTTP status {status}{detail}"), status.as_u16())
            }
            (Some(Err(reason)), _) => (reason, 0),
            (None, _) => ("the batch could not be encoded".to_owned(), 0),
        };
        let fix = select_fix(status, &self.endpoint);
        let message = format!("Cannot export spans to {self}: {reason}. Delivery is not affected.");
        Err(Finding::warning(message, advice(fix)))
    }
}

/// Returns the words of the headers and of the URL's credentials and query, longest first.
fn list_secrets(settings: &ExportSettings) -> Vec<String> {
    const MIN_SECRET_BYTES: usize = 4;
    let authority = settings.endpoint.authority();
    let credentials = authority.and_then(|it| Some(it.as_str().rsplit_once('@')?.0));
    let headers = settings.headers.values().filter_map(|it| it.to_str().ok());
    let texts = headers.chain(credentials).chain(settings.endpoint.query());
    let words = texts.flat_map(|it| it.split([' ', ':', '&', '=']));
    let words = words.filter(|it| it.len() >= MIN_SECRET_BYTES);
    let mut words = Vec::from_iter(words.map(str::to_owned));
    words.sort_by_key(|it| std::cmp::Reverse(it.len()));
    words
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
        0 if tls::proxy_for(&endpoint.to_string()).is_some() => {
            "the request went through the environment's proxy: add the collector's host to NO_PROXY, or \
             check OTEL_EXPORTER_OTLP_ENDPOINT"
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
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::TcpListener;

    use super::*;
    use crate::ops::traces::settings::tests::read;

    /// Exports to a mock that gives these statuses and bodies in order.
    fn export(responses: &'static [(u16, &str)]) -> Result<Reply, String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for (status, body) in responses {
                let mut socket = BufReader::new(listener.accept().unwrap().0);
                let lines = socket.by_ref().lines().map(Result::unwrap);
                let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
                let length = head
                    .iter()
                    .find_map(|it| it.strip_prefix("content-length: "));
                let mut content = vec![0; length.map_or(0, |it| it.parse().unwrap())];
                socket.read_exact(&mut content).unwrap();
                let head = format!("Connection: close\r\nContent-Length: {}", body.len());
                write!(
                    socket.get_mut(),
                    "HTTP/1.1 {status} X\r\n{head}\r\n\r\n{body}"
                )
                .unwrap();
            }
        });
        let variables = "~TIMEOUT=0 OTEL_BSP_EXPORT_TIMEOUT=0 ~HEADERS=a=Bearer%20hunter2";
        let settings = read(&format!("~ENDPOINT=http://{address} {variables}")).0;
        let client = CollectorClient::new(&settings.unwrap(), MAX_RETRIES).unwrap();
        client.export(Vec::new()).map_err(|it| it.to_string())
    }

    #[test]
    fn batch_is_retried_until_the_timeout() {
        const BUSY: (u16, &str) = (503, "");
        assert_eq!(
            export(&[BUSY, BUSY, BUSY, BUSY, (200, "")]),
            Ok(Reply::default())
        );
    }

    #[test]
    fn failure_has_the_reason_without_secrets() {
        let warning = export(&[(400, r#"{"message":"bad key hunter2"}"#)]).unwrap_err();
        assert!(warning.contains("bad key [hidden]"), "{warning}");
        assert!(export(&[(200, "<html></html>")]).is_err());
    }

    #[test]
    fn failure_on_the_grpc_port_suggests_the_http_port() {
        let fix = |status, url| select_fix(status, &Uri::from_static(url));
        assert!(fix(0, "http://c:4317/v1/traces").ends_with("HTTP port, usually 4318"));
        assert!(fix(415, "https://c:4317/v1/traces").contains("gRPC"));
        assert!(fix(401, "http://c:4317/v1/traces").contains("credentials"));
        assert!(!fix(0, "http://c:4318/v1/traces").contains("gRPC"));
    }
}
