use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use fe2o3_amqp::connection::ConnectionHandle;
use fe2o3_amqp::sasl_profile::SaslProfile;
use fe2o3_amqp::session::SessionHandle;
use fe2o3_amqp::types::definitions::SenderSettleMode;
use fe2o3_amqp::{Connection, Sender, Session};
use fe2o3_amqp_cbs::client::CbsClient;
use openssl::ssl::{SslConnector, SslMethod, SslVersion};
use openssl::x509::store::X509StoreBuilder;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_openssl::SslStream;
use uuid::Uuid;

use super::health::ServiceHealth;
use super::options::{ServiceBusCredential, ServiceBusOptions};
use super::pass::Pass;
use super::trouble::{Kind, Trouble};

/// The connection to a namespace, made when it is needed, again and again.
pub(super) struct Namespace {
    options: ServiceBusOptions,
    health: Arc<ServiceHealth>,
    open: Mutex<Option<Open>>,
    is_closed: AtomicBool,
    /// What lets us in now; it can be changed while we run.
    credential: std::sync::Mutex<ServiceBusCredential>,
}

struct Open {
    connection: ConnectionHandle<()>,
    session: SessionHandle<()>,
    login: CbsClient,
}

/// A way into one queue or topic.
pub(super) struct Link {
    pub(super) sender: Sender,
    /// When it needs a new token.
    pub(super) renew_at: SystemTime,
    /// What a batch may have.
    pub(super) most_bytes: usize,
    /// Whether it ended, or is in a state that nobody knows.
    pub(super) is_over: bool,
}

/// The limit of a batch, where it is not said and a message may have more.
const MOST_BATCH_BYTES: u64 = 1024 * 1024;
/// How soon a connection is seen to be dead.
const SILENCE: Duration = Duration::from_secs(60);
/// How long a farewell may take.
const FAREWELL: Duration = Duration::from_secs(1);

impl Link {
    /// What one message may have, as far as it is said.
    pub(super) fn most_message_bytes(&self) -> usize {
        let most = self.sender.max_message_size();
        most.and_then(|most| usize::try_from(most).ok())
            .unwrap_or(usize::MAX)
    }
}

impl Namespace {
    pub(super) fn new(options: ServiceBusOptions, health: Arc<ServiceHealth>) -> Self {
        Self {
            credential: std::sync::Mutex::new(options.credential.clone()),
            options,
            health,
            open: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    /// How long the service may take to answer.
    pub(super) fn patience(&self) -> Duration {
        self.options.timeout
    }

    /// A link to send by, with the right to use it.
    pub(super) async fn attach(&self, entity: &str) -> Result<Link, Trouble> {
        self.ask(async |open| {
            let renew_at = self.log_in(open, entity).await?;
            let sender = Sender::builder()
                .name(format!("outboxd-{}", Uuid::new_v4()))
                .target(entity)
                .sender_settle_mode(SenderSettleMode::Unsettled)
                .attach(&mut open.session)
                .await
                .map_err(|error| Trouble::of_attach(&error, entity))?;
            let most = sender.max_message_size().unwrap_or(MOST_BATCH_BYTES);
            Ok(Link {
                renew_at,
                most_bytes: usize::try_from(most.min(MOST_BATCH_BYTES)).unwrap_or(usize::MAX),
                sender,
                is_over: false,
            })
        })
        .await
    }

    /// Puts a new token for a link that is in use; when the next is due.
    pub(super) async fn renew(&self, entity: &str) -> Result<SystemTime, Trouble> {
        self.ask(async |open| self.log_in(open, entity).await).await
    }

    /// Whether the service answers, and takes our login.
    pub(super) async fn look(&self) -> Result<(), Trouble> {
        let entity = self.health.some_entity().or(self.options.entity.clone());
        let Some(entity) = entity else {
            // Which rights there are shows only where something is sent.
            return self.ask(async |_| Ok(())).await;
        };
        self.renew(&entity).await.map(drop)
    }

    /// Ends the connection, and makes no other.
    pub(super) async fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        let closing = async {
            if let Some(open) = self.open.lock().await.as_mut() {
                // It is gone either way.
                let _ = open.connection.close().await;
            }
        };
        let _ = timeout(FAREWELL, closing).await;
    }

    /// Asks the service something, on a connection that is there or is made. One that does not
    /// answer in time is given up, since its next answer would be taken for that of another question.
    async fn ask<T>(
        &self,
        question: impl AsyncFnOnce(&mut Open) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        let mut slot = self.open.lock().await;
        if self.is_closed.load(Ordering::Acquire) {
            return Err(Trouble::new(Kind::Ended, "the connection was closed"));
        }
        if slot
            .as_ref()
            .is_some_and(|open| open.connection.is_closed())
        {
            *slot = None;
        }
        let patience = self.options.timeout;
        let asking = async {
            let open = match slot.as_mut() {
                Some(open) => open,
                None => slot.insert(self.connect().await?),
            };
            question(open).await
        };
        let outcome = timeout(patience, Box::pin(asking))
            .await
            .unwrap_or_else(|_| {
                let what = format!("{} does not answer within {patience:?}", self.address());
                Err(Trouble::new(Kind::Unreachable, what))
            });
        match &outcome {
            Ok(_) => self.health.answered(),
            Err(trouble) if matches!(trouble.kind, Kind::Ended | Kind::Unreachable) => *slot = None,
            Err(_) => self.health.answered(),
        }
        outcome
    }

    async fn connect(&self) -> Result<Open, Trouble> {
        let unreachable = |what: &str, error: &dyn std::fmt::Display| {
            let what = format!("{what} {} failed: {error}", self.address());
            Trouble::new(Kind::Unreachable, what)
        };
        let options = &self.options;
        let socket = TcpStream::connect((options.host.as_str(), options.port))
            .await
            .map_err(|error| unreachable("connecting to", &error))?;
        // Transfers are written whole.
        let _ = socket.set_nodelay(true);
        let builder = Connection::builder()
            .container_id(format!("outboxd-{}", Uuid::new_v4()))
            .hostname(options.host.as_str())
            .idle_time_out(SILENCE.as_millis() as u32)
            .sasl_profile(SaslProfile::Anonymous);
        let connection = match options.tls {
            true => {
                let socket = self
                    .encrypt(socket)
                    .await
                    .map_err(|error| unreachable("TLS with", &error))?;
                builder.open_with_stream(socket).await
            }
            false => builder.open_with_stream(socket).await,
        };
        let mut connection = connection.map_err(|error| unreachable("AMQP with", &error))?;
        let mut session = Session::begin(&mut connection)
            .await
            .map_err(|error| unreachable("AMQP with", &error))?;
        let login = CbsClient::attach(&mut session)
            .await
            .map_err(|error| unreachable("AMQP with", &error))?;
        Ok(Open {
            connection,
            session,
            login,
        })
    }

    /// Trusts whom this system trusts (`SSL_CERT_FILE`).
    async fn encrypt(&self, socket: TcpStream) -> io::Result<SslStream<TcpStream>> {
        let mut trusted = X509StoreBuilder::new()?;
        for certificate in crate::tls::system_roots() {
            // One unusable certificate among the system's is no reason to stop.
            let _ = trusted.add_cert(certificate);
        }
        let mut builder = SslConnector::builder(SslMethod::tls_client())?;
        builder.set_min_proto_version(Some(SslVersion::TLS1_2))?;
        builder.set_cert_store(trusted.build());
        let ssl = builder.build().configure()?.into_ssl(&self.options.host)?;
        let mut stream = SslStream::new(ssl, socket)?;
        let shaken = Pin::new(&mut stream).connect().await;
        shaken.map_err(|error| error.into_io_error().unwrap_or_else(io::Error::other))?;
        Ok(stream)
    }

    /// Puts a token for the queue or topic; when the next is due.
    async fn log_in(&self, open: &mut Open, entity: &str) -> Result<SystemTime, Trouble> {
        let credential = self.credential().clone();
        let address = format!("sb://{}/{entity}", self.options.host);
        let pass = Pass::of(&credential, &address).await.map_err(|error| {
            let what =
                format!("there is no token for Service Bus (outboxd.servicebus.login): {error}");
            Trouble::new(Kind::Configuration, what)
        })?;
        let put = open
            .login
            .put_token(address.as_str(), pass.as_token())
            .await;
        match put.map_err(|error| Trouble::of_token(&error, entity)) {
            Ok(()) => Ok(pass.renew_at()),
            Err(trouble) => {
                if let ServiceBusCredential::Tokens(tokens) = &credential {
                    tokens.was_refused();
                } else if let Some(renewal) = &self.options.renewal
                    && let Ok(renewed) = renewal.read(&credential)
                {
                    *self.credential() = renewed;
                }
                Err(trouble)
            }
        }
    }

    fn credential(&self) -> MutexGuard<'_, ServiceBusCredential> {
        self.credential
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn address(&self) -> String {
        format!("{}:{}", self.options.host, self.options.port)
    }
}
