//! The HTTP server and its health, metrics and status page handlers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Query, State as Shared};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use serde::Serialize;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use super::access::{AccessSettings, HttpAccess, guard_request};
use super::open_files::FileReserve;
use super::readiness::ReadinessQuery;
use super::{
    ConnectorReport, ConnectorStatus, HealthResponse, Monitor, Registrar, connect, page, quarkus,
    runbooks,
};
use crate::model::HostPort;

/// The HTTP server for metrics, health checks, the status page and the Kafka Connect REST API.
///
/// It never delays shutdown: open connections are dropped with the runtime.
pub struct Server {
    listener: TcpListener,
    access: HttpAccess,
    registrar: Option<Arc<dyn Registrar>>,
}

/// State shared by all request handlers.
#[derive(Clone)]
pub(super) struct AppState {
    pub(super) monitor: Monitor,
    /// The listen address, which Kafka Connect uses as the worker id.
    pub(super) worker_id: String,
    pub(super) access: Arc<HttpAccess>,
    /// Present in worker mode.
    pub(super) registrar: Option<Arc<dyn Registrar>>,
}

/// An error that occurs while binding the listen address.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot listen on {host}:{port} for metrics and health: {source}. Another outboxd may be using this \
     address. Set outboxd.http.port to a free port, or to off to disable the HTTP server"
)]
pub struct ListenError {
    host: String,
    port: u16,
    source: std::io::Error,
}

impl AppState {
    /// Returns the connector with this name.
    pub(super) fn connector(&self, name: &str) -> Option<ConnectorStatus> {
        self.monitor.find(name)
    }
}

impl AppState {
    /// Returns the state, offset and topics of a connector, in whichever replica runs it.
    pub(super) fn report_on(&self, connector: &ConnectorStatus) -> ConnectorReport {
        self.monitor.report_on(connector, &self.worker_id)
    }

    /// Returns the first connector, which in most processes is the only one.
    pub(super) fn first_connector(&self) -> Option<ConnectorStatus> {
        self.monitor.connectors().into_iter().next()
    }

    /// Returns the address at which the server can be reached from this host.
    pub(super) fn address(&self) -> String {
        match HostPort::parse(&self.worker_id, 0) {
            Ok(address) if address.port > 0 => address.into_local().to_string(),
            _ => self.worker_id.clone(),
        }
    }
}

impl Server {
    /// Binds the address without serving requests yet. Port 0 selects a free port. If
    /// `allow_remote_control` is true, remote clients may pause, resume and restart connectors.
    ///
    /// # Errors
    /// Fails if the address is in use or is not local.
    pub async fn listen(
        host: &str,
        port: u16,
        allow_remote_control: bool,
    ) -> Result<Self, ListenError> {
        let listen_error = |source| ListenError {
            host: host.to_owned(),
            port,
            source,
        };
        let listener = TcpListener::bind((host, port))
            .await
            .map_err(listen_error)?;
        let address = listener.local_addr().map_err(listen_error)?;
        let access = HttpAccess {
            settings: AccessSettings::default(),
            listen_host: host.to_owned(),
            is_loopback: address.ip().to_canonical().is_loopback(),
            allow_remote_control,
        };
        Ok(Self {
            listener,
            access,
            registrar: None,
        })
    }

    /// Sets the token and the additional host names.
    pub(crate) fn with_access(mut self, settings: AccessSettings) -> Self {
        self.access.settings = settings;
        self
    }

    /// Passes requests that change connectors to a worker.
    pub(crate) fn with_registrar(mut self, registrar: Option<Arc<dyn Registrar>>) -> Self {
        self.registrar = registrar;
        self
    }

    /// Returns the bound address.
    ///
    /// # Errors
    /// Returns any error reported by the operating system.
    pub fn address(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves requests until the future is dropped.
    pub async fn serve(self, monitor: Monitor) {
        let address = self.address();
        if let (Some(worker), Ok(address)) = (monitor.worker(), &address) {
            worker.reports().set_listener(*address);
        }

        let state = AppState {
            monitor,
            worker_id: address.map_or_else(|_| "unknown".to_owned(), |address| address.to_string()),
            access: Arc::new(self.access),
            registrar: self.registrar,
        };
        let router = Router::new()
            .route("/", get(root))
            .route("/overview", get(overview))
            .route("/metrics", get(metrics))
            .route("/health/live", get(live))
            .route("/health/ready", get(ready))
            .route("/report", get(report))
            .merge(page::routes())
            .merge(runbooks::routes())
            .merge(quarkus::routes())
            .merge(connect::routes(&state))
            .fallback(connect::unknown_path)
            .method_not_allowed_fallback(connect::unknown_method)
            .layer(from_fn_with_state(state.clone(), guard_request))
            .with_state(state);
        serve_connections(self.listener, router, IDLE_TIMEOUT).await;
    }
}

/// Maximum number of concurrent connections. Additional connections wait until one is closed.
const MAX_CONNECTIONS: usize = 256;
/// Timeout for receiving a request, so that abandoned connections are closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves connections like [`axum::serve`], but with an idle timeout and a connection limit.
async fn serve_connections(listener: TcpListener, router: Router, idle_timeout: Duration) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let reserve = Arc::new(FileReserve::default());
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let (socket, peer) = reserve.accept(&listener).await;
        let reserve = Arc::clone(&reserve);
        let routes = TowerToHyperService::new(router.clone());
        // `Router::layer` would rebuild every route for each connection.
        let service = service_fn(move |mut request: hyper::Request<Incoming>| {
            request.extensions_mut().insert(ConnectInfo(peer));
            routes.call(request)
        });
        tokio::spawn(async move {
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(idle_timeout)
                .serve_connection(TokioIo::new(socket), service);
            // Connection errors affect only the client.
            let _ = connection.await;
            reserve.refill();
            drop(permit);
        });
    }
}

/// Serves the status page to browsers, and Kafka Connect's root response to other clients.
async fn root(Shared(state): Shared<AppState>, headers: HeaderMap) -> Response {
    let accept = headers.get(header::ACCEPT);
    let accepts_html = accept
        .and_then(|accept| accept.to_str().ok())
        .is_some_and(|accept| accept.contains("text/html"));
    match accepts_html {
        true => page::document(),
        false => connect::root(&state.monitor).await.into_response(),
    }
}

async fn overview(Shared(state): Shared<AppState>) -> Response {
    json(StatusCode::OK, &state.monitor.overview())
}

async fn metrics(Shared(state): Shared<AppState>) -> Response {
    // The content type of the text format (Prometheus documentation, "Exposition formats").
    let content_type = [(header::CONTENT_TYPE, "text/plain; version=0.0.4")];
    (content_type, state.monitor.metrics()).into_response()
}

async fn live(Shared(state): Shared<AppState>) -> Response {
    respond(&state.monitor.live())
}

async fn ready(Shared(state): Shared<AppState>, Query(query): Query<ReadinessQuery>) -> Response {
    respond(&query.check(&state.monitor))
}

async fn report(Shared(state): Shared<AppState>) -> Response {
    json(StatusCode::OK, &state.monitor.report())
}

fn respond(health: &HealthResponse) -> Response {
    let status = if health.ok {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    json(status, health)
}

pub(super) fn json<T: Serialize>(status: StatusCode, value: &T) -> Response {
    let content_type = [(header::CONTENT_TYPE, "application/json")];
    match serde_json::to_string(value) {
        Ok(body) => (status, content_type, body).into_response(),
        Err(error) => (
            StatusCode::INTERNAL_SERVER_ERROR,
            content_type,
            error.to_string(),
        )
            .into_response(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn idle_connection_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new().route("/", get(|| async { "here" }));
        tokio::spawn(serve_connections(
            listener,
            router,
            Duration::from_millis(200),
        ));
        for (request, expected) in [
            ("", ""),
            ("GET / HTTP/1.1\r\n", ""),
            ("GET / HTTP/1.1\r\nHost: a\r\n\r\n", "here"),
        ] {
            let mut client = TcpStream::connect(address).await.unwrap();
            client.write_all(request.as_bytes()).await.unwrap();
            let mut response = String::new();
            client.read_to_string(&mut response).await.unwrap();
            assert!(response.ends_with(expected), "{response}");
        }
    }
}
