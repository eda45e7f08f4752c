use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::{Duration, SystemTime};

use tokio::sync::watch;

use super::{Provider, Token, TokenError};
use crate::model::{Renewal, hurried};

/// Tokens from one place, of which there is always one that is valid, once there was one: a new
/// one is fetched after two thirds of the life of the one in use, and while that fails the old one
/// stays in use. Cheap to clone; all clones share the token.
///
/// Fetching blocks, so a thread of its own does it. It starts with the first question, and ends
/// when nobody has a clone any more.
#[derive(Clone)]
pub struct Tokens(Arc<Shared>);

struct Shared {
    provider: Provider,
    /// What reads again where tokens come from, before each is fetched.
    renewal: Option<Renewal<Provider>>,
    held: watch::Sender<Held>,
    thread: OnceLock<mpsc::Sender<()>>,
}

#[derive(Default)]
struct Held {
    token: Option<Arc<Token>>,
    /// Whether somebody did not take it.
    is_refused: bool,
    /// How often one was fetched, or not.
    tries: u64,
    error: Option<TokenError>,
}

/// The first pause after a failure; then twice as long each time.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

impl Tokens {
    /// Asks nobody yet. What `provider` is told can be changed meanwhile, where `renewal` reads it
    /// again.
    pub fn new(provider: Provider, renewal: Option<Renewal<Provider>>) -> Self {
        Self(Arc::new(Shared {
            provider,
            renewal,
            held: watch::Sender::default(),
            thread: OnceLock::new(),
        }))
    }

    /// The token in use; where there is none, or it has expired or was refused, one is fetched and
    /// waited for.
    ///
    /// # Errors
    /// Why there is none.
    pub async fn get(&self) -> Result<Arc<Token>, TokenError> {
        let mut held = self.0.held.subscribe();
        let tries = {
            let now = held.borrow();
            if let Some(token) = now.valid().filter(|_| !now.is_refused) {
                return Ok(token);
            }
            now.tries
        };
        self.fetch_now();
        // The sender is ours, so there is always one.
        let fetched = held.wait_for(|held| held.tries != tries).await;
        match fetched {
            Ok(held) => match &held.error {
                Some(error) if held.is_refused => Err(error.clone()),
                _ => held.outcome(),
            },
            Err(_) => self.now(),
        }
    }

    /// The token in use, without waiting: for callers that must not.
    ///
    /// # Errors
    /// Why there is none; then one is being fetched.
    pub fn now(&self) -> Result<Arc<Token>, TokenError> {
        let outcome = self.0.held.borrow().outcome();
        if outcome.is_err() {
            self.fetch_now();
        }
        outcome
    }

    /// The token in use was not taken: another has to be fetched.
    pub fn was_refused(&self) {
        self.0.held.send_modify(|held| held.is_refused = true);
    }

    /// This token was not taken. If it is still the one in use, another is fetched, which takes its
    /// place; until then it stays, since perhaps only one of several brokers refuses it.
    pub fn replace(&self, refused: &Token) {
        let is_in_use = self.0.held.send_if_modified(|held| {
            let is_in_use = held.token.as_ref().is_some_and(|token| token.is(refused));
            is_in_use && !std::mem::replace(&mut held.is_refused, true)
        });
        if is_in_use {
            self.fetch_now();
        }
    }

    /// When the token in use expires, if there is one and that is known.
    pub fn expires(&self) -> Option<SystemTime> {
        let held = self.0.held.borrow();
        let token = held.token.as_ref().filter(|token| token.is_dated);
        token.map(|token| token.expires)
    }

    /// Where tokens come from, in words.
    pub fn place(&self) -> String {
        self.0.provider.place()
    }

    fn fetch_now(&self) {
        let shared = &self.0;
        let thread = shared.thread.get_or_init(|| {
            let (ask, asked) = mpsc::channel();
            let weak = Arc::downgrade(shared);
            let started = std::thread::Builder::new()
                .name("token".to_owned())
                .spawn(move || keep_fresh(&weak, &asked));
            if let Err(error) = started {
                tracing::error!("No thread can be started that fetches tokens: {error}.");
            }
            ask
        });
        if thread.send(()).is_err() {
            // Without the thread nobody would ever answer.
            shared.held.send_modify(|held| held.tries += 1);
        }
    }
}

/// Shows nothing of it.
impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tokens from {}", self.place())
    }
}

impl Held {
    fn valid(&self) -> Option<Arc<Token>> {
        let token = self.token.as_ref()?;
        (SystemTime::now() < token.expires).then(|| Arc::clone(token))
    }

    fn outcome(&self) -> Result<Arc<Token>, TokenError> {
        self.valid().ok_or_else(|| {
            self.error.clone().unwrap_or_else(|| TokenError::Missing {
                what: "none was fetched yet".to_owned(),
            })
        })
    }
}

impl Shared {
    fn fetch(&self) -> Result<Token, TokenError> {
        let Some(renewal) = &self.renewal else {
            return self.provider.fetch();
        };
        let provider = renewal.read(&self.provider);
        provider
            .map_err(|what| TokenError::Missing { what })?
            .fetch()
    }
}

/// Fetches a token when one is asked for, and from then on before each one expires.
fn keep_fresh(shared: &Weak<Shared>, asked: &mpsc::Receiver<()>) {
    let mut pause = None;
    let mut failures = 0;
    loop {
        let waited = match pause {
            None => asked
                .recv()
                .map_err(|_| mpsc::RecvTimeoutError::Disconnected),
            Some(pause) => asked.recv_timeout(pause),
        };
        if waited == Err(mpsc::RecvTimeoutError::Disconnected) {
            return;
        }
        // All that have asked meanwhile get the same answer.
        while asked.try_recv().is_ok() {}
        let Some(shared) = shared.upgrade() else {
            return;
        };
        match shared.fetch() {
            Ok(token) => {
                if failures > 0 {
                    tracing::info!("There is a token again from {}.", shared.provider.place());
                }
                failures = 0;
                pause = Some(until_renewal(&token));
                let token = Arc::new(token);
                shared.held.send_modify(|held| {
                    held.token = Some(token);
                    held.is_refused = false;
                    held.error = None;
                    held.tries += 1;
                });
            }
            Err(error) => {
                if failures == 0 {
                    tracing::warn!("{error}. It is tried again and again.");
                }
                pause = Some(retry_pause(failures));
                failures += 1;
                shared.held.send_modify(|held| {
                    held.error = Some(error);
                    held.tries += 1;
                });
            }
        }
    }
}

/// The pause after a failed fetch that followed this many other failures.
fn retry_pause(failures: u32) -> Duration {
    hurried(LONGEST_PAUSE.min(FIRST_PAUSE * 2_u32.pow(failures.min(5))))
}

/// After 60 to 75 of a hundred parts of its life, so that many processes do not ask at once. The
/// Kafka client asks for another after 80 (librdkafka, `rd_kafka_oauthbearer_set_token`), and has
/// to find it.
fn until_renewal(token: &Token) -> Duration {
    let left = token.expires.duration_since(SystemTime::now());
    left.unwrap_or_default()
        .mul_f64(0.6 + fastrand::f64() * 0.15)
        .max(FIRST_PAUSE)
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret;

    use super::*;

    fn file(content: &str) -> (tempfile::NamedTempFile, Tokens) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        let tokens = Tokens::new(Provider::File(file.path().to_owned()), None);
        (file, tokens)
    }

    #[tokio::test]
    async fn one_is_fetched_when_it_is_needed_and_kept() {
        let (file, tokens) = file("first\n");
        assert!(tokens.now().is_err(), "whoever cannot wait has none yet");
        let token = tokens.get().await.unwrap();
        assert_eq!(token.secret.expose_secret(), "first");
        std::fs::write(file.path(), "second").unwrap();
        assert_eq!(tokens.now().unwrap().secret.expose_secret(), "first");
        tokens.was_refused();
        let token = tokens.get().await.unwrap();
        assert_eq!(token.secret.expose_secret(), "second");
    }

    #[tokio::test]
    async fn why_there_is_none_is_told_and_it_is_tried_again() {
        let (file, tokens) = file("");
        let said = tokens.get().await.unwrap_err().to_string();
        assert!(said.contains("there is no token in the file"), "{said}");
        std::fs::write(file.path(), "now").unwrap();
        let token = tokens.get().await.unwrap();
        assert_eq!(token.secret.expose_secret(), "now");
    }

    #[test]
    fn retry_pause_doubles_from_one_second_to_thirty() {
        let pauses = [0, 1, 2, 3, 4, 5, 1000].map(retry_pause);
        assert_eq!(pauses, [1, 2, 4, 8, 16, 30, 30].map(Duration::from_secs));
    }

    #[test]
    fn a_token_is_renewed_well_before_its_end_and_not_by_all_at_once() {
        let hour = Duration::from_secs(3600);
        let token = Token::of("x", &[SystemTime::now() + hour], hour);
        let pauses: Vec<Duration> = (0..100).map(|_| until_renewal(&token)).collect();
        let (least, most) = (pauses.iter().min(), pauses.iter().max());
        assert!(least.is_some_and(|least| *least > hour.mul_f64(0.59)));
        assert!(most.is_some_and(|most| *most < hour.mul_f64(0.76)));
        assert!(
            least
                .zip(most)
                .is_some_and(|(least, most)| *most > *least * 11 / 10)
        );
    }
}
