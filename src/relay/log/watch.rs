use std::time::{Duration, Instant};

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::disconnect::{Disconnect, Reason, Seen};
use super::findings::{self, Finding, Shapes, SlotUse, Unfit, Warned};
use super::gaps::Gaps;
use super::stragglers::Stragglers;
use crate::config::Config;
use crate::model::{RelationId, hurried};
use crate::ops::ConnectorStatus;
use crate::relay::error::ErrorChain;
use crate::source::postgres::{
    Database, Server, SlotFacts, SourceError, TableFacts, lets_in, remember_slot_of_others,
};

/// How often everything is looked at.
const LOOK: Duration = Duration::from_secs(10);
/// How often it is looked whether commits wait for the stream, or the stream for standbys: what
/// hangs by it hangs for so long.
const GLANCE: Duration = Duration::from_secs(1);
/// A look that takes longer is given up, and its session with it: a cut network says nothing.
const PATIENCE: Duration = Duration::from_secs(10);

/// Looks at the server from outside, over an ordinary session of its own that stays open,
/// whatever becomes of the relay: the one session there is beside the stream. Ends when dropped.
///
/// Every 10 s it looks at the slot, for the metrics, and at all that the stream is made of,
/// since that can change under it (rule R8). It notices a server that shuts down (rule R11): such a
/// server ends ordinary sessions at once, or waits for them and lets no new one in; either way it
/// waits for streams. And it answers the stream's questions about tables.
pub(crate) struct Watch {
    disconnect: watch::Receiver<Option<Seen<Reason>>>,
    unfit: watch::Receiver<Option<Seen<Unfit>>>,
    held_back: watch::Receiver<Option<String>>,
    questions: mpsc::Sender<Question>,
    stream: watch::Sender<Stream>,
    _watching: JoinSet<()>,
}

/// The running stream, or the last one.
#[derive(Default)]
struct Stream {
    /// Counts them; 0 before the first. What was seen under an earlier one, or before it, is
    /// not held against this one.
    number: u64,
    /// What was found, and said, before it started.
    known: Vec<Finding>,
}

/// What the catalog says of a table of this server.
struct Question {
    table: RelationId,
    server: Server,
    answer: oneshot::Sender<Result<TableFacts, SourceError>>,
}

impl Watch {
    /// Begins to look.
    pub(crate) fn start(
        config: &Config,
        status: &ConnectorStatus,
        shapes: Shapes,
        gaps: Gaps,
    ) -> Self {
        let (tell_disconnect, disconnect) = watch::channel(None);
        let (tell_unfit, unfit) = watch::channel(None);
        let (tell_held_back, held_back) = watch::channel(None);
        let (questions, asked) = mpsc::channel(1);
        let (stream, started) = watch::channel(Stream::default());
        let watcher = Watcher {
            config: config.clone(),
            status: status.clone(),
            session: None,
            connected_at: Instant::now(),
            stream: 0,
            warned: Warned::default(),
            shapes,
            gaps,
            stragglers: Stragglers::default(),
            started,
            disconnect: tell_disconnect,
            unfit: tell_unfit,
            held_back: tell_held_back,
        };
        let mut watching = JoinSet::new();
        watching.spawn(watcher.run(asked));
        Self {
            disconnect,
            unfit,
            held_back,
            questions,
            stream,
            _watching: watching,
        }
    }

    /// When the running stream has to be let go of for the server's sake.
    pub(crate) fn disconnect(&self, grace: Duration) -> Disconnect {
        Disconnect::new(self.disconnect.clone(), self.stream.borrow().number, grace)
    }

    /// Why the server sends nothing although the stream is well.
    pub(crate) fn held_back(&self) -> Option<String> {
        self.held_back.borrow().clone()
    }

    /// A stream has started, after a look of its own at everything, which found this.
    pub(crate) fn stream_started(&self, known: Vec<Finding>) {
        self.stream.send_modify(|stream| {
            stream.number += 1;
            stream.known = known;
        });
    }

    /// Waits until something is seen that must not be under the running stream. Cancel-safe.
    pub(crate) async fn unfit(&self) -> Unfit {
        let stream = self.stream.borrow().number;
        let of_this =
            |seen: &Option<Seen<Unfit>>| seen.as_ref().is_some_and(|s| s.stream == stream);
        let mut unfit = self.unfit.clone();
        if let Ok(seen) = unfit.wait_for(of_this).await
            && let Some(seen) = seen.as_ref()
        {
            return seen.what.clone();
        }
        // Nobody looks any more.
        std::future::pending().await
    }

    /// Asks the catalog of `server` about a table (rule R6).
    ///
    /// # Errors
    /// When the server cannot be asked.
    pub(crate) async fn table_facts(
        &self,
        server: &Server,
        table: RelationId,
    ) -> Result<TableFacts, SourceError> {
        let (answer, answered) = oneshot::channel();
        let question = Question {
            table,
            server: server.clone(),
            answer,
        };
        let gone = || SourceError::NotYet("nobody looks at the server any more".to_owned());
        self.questions.send(question).await.map_err(|_| gone())?;
        answered.await.map_err(|_| gone())?
    }
}

struct Watcher {
    config: Config,
    status: ConnectorStatus,
    session: Option<Database>,
    connected_at: Instant,
    /// The stream of the last look.
    stream: u64,
    warned: Warned,
    shapes: Shapes,
    gaps: Gaps,
    stragglers: Stragglers,
    started: watch::Receiver<Stream>,
    disconnect: watch::Sender<Option<Seen<Reason>>>,
    unfit: watch::Sender<Option<Seen<Unfit>>>,
    held_back: watch::Sender<Option<String>>,
}

impl Watcher {
    async fn run(mut self, mut asked: mpsc::Receiver<Question>) {
        let every = |period| {
            let mut ticks = interval(period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        };
        let (mut looks, mut glances) = (every(hurried(LOOK)), every(GLANCE));
        loop {
            let session = &mut self.session;
            let ended = async {
                match session {
                    Some(database) => database.ended().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                by_the_server = ended => self.session_ended(by_the_server).await,
                Some(question) = asked.recv() => self.answer(question).await,
                Ok(()) = self.started.changed() => {
                    // Nobody would notice that its server shuts down.
                    if self.session.is_none() {
                        self.look().await;
                    }
                    self.glance().await;
                }
                _ = looks.tick() => self.look().await,
                _ = glances.tick() => self.glance().await,
            }
        }
    }

    /// Whether the server shuts down: an administrator can end a single session too, and then a new
    /// one is let in.
    async fn session_ended(&mut self, by_the_server: bool) {
        let stream = self.started.borrow().number;
        let Some(ended) = self.session.take() else {
            return;
        };
        // Whoever ends them as soon as they are there may do so again and again.
        sleep(GLANCE.saturating_sub(self.connected_at.elapsed())).await;
        match Database::connect_to(&self.config.source, ended.server()).await {
            Ok(database) => self.connected(database).await,
            // One that answers with anything else lets others in, and one that cannot be reached may
            // just be out of reach.
            Err(error) if error.lets_nobody_in() || by_the_server && error.sqlstate().is_none() => {
                if by_the_server {
                    tracing::warn!(
                        "PostgreSQL is shutting down. What is in flight has {} ms to be acknowledged.",
                        self.config.delivery.server_shutdown_grace.as_millis()
                    );
                }
                self.let_go(stream, Reason::Stopping(Instant::now()));
            }
            Err(_) => {}
        }
    }

    /// What waits for a lock would go on waiting there after we have given up.
    async fn connected(&mut self, database: Database) {
        self.connected_at = Instant::now();
        let limited = database.limit_statements(PATIENCE / 2).await;
        self.session = limited.is_ok().then_some(database);
    }

    /// Says why the stream of this number is to be let go of.
    fn let_go(&self, stream: u64, what: Reason) {
        self.disconnect.send_replace(Some(Seen { stream, what }));
    }

    /// The same, unless there is a reason already.
    fn let_go_unless_known(&self, stream: u64, what: Reason) {
        self.disconnect.send_if_modified(|seen| {
            let is_known = seen.as_ref().is_some_and(|seen| seen.stream == stream);
            if !is_known {
                *seen = Some(Seen { stream, what });
            }
            !is_known
        });
    }

    async fn answer(&mut self, question: Question) {
        let Question {
            table,
            server,
            answer,
        } = question;
        let asking = async {
            if self.session.as_ref().map(Database::server) != Some(&server) {
                let database = Database::connect_to(&self.config.source, &server).await?;
                self.connected(database).await;
            }
            match &self.session {
                Some(database) => database.table_facts(table).await,
                None => Ok(TableFacts::default()),
            }
        };
        let facts = timeout(PATIENCE, asking).await.unwrap_or_else(|_| {
            Err(SourceError::NotYet(format!(
                "PostgreSQL at {server} does not answer questions about its catalog"
            )))
        });
        let is_shutdown = facts.as_ref().is_err_and(SourceError::is_shutdown);
        if facts.is_err() && !is_shutdown {
            self.session = None;
        }
        // Whoever asked may have given up meanwhile.
        let _ = answer.send(facts);
        if is_shutdown {
            self.session_ended(true).await;
        }
    }

    /// Errors are not worth more than a debug line: the relay meets them too, and says so.
    async fn look(&mut self) {
        for (purpose, expires) in self.config.token_expiries() {
            self.status.token(purpose, expires);
        }
        let stream = self.started.borrow().number;
        let begun = Instant::now();
        let looked = timeout(PATIENCE, self.try_look()).await;
        if !matches!(looked, Ok(Ok(()))) {
            self.status.slot_unanswered(begun);
        }
        if let Ok(Err(error)) = &looked
            && error.lets_nobody_in()
        {
            // Without a session it may as well be starting; then no stream is there that could care.
            if self.session.is_some() {
                tracing::warn!(
                    "PostgreSQL lets nobody in any more, and shuts down once its clients have gone. Events are delivered until then."
                );
            }
            self.let_go_unless_known(stream, Reason::Closed(Instant::now()));
        }
        self.keep_session_after(looked).await;
    }

    /// Keeps the session unless it is the session that failed.
    async fn keep_session_after(&mut self, asked: Result<Result<(), SourceError>, Elapsed>) {
        let said = match asked {
            Ok(Ok(())) => return,
            Ok(Err(error)) if error.is_shutdown() => return self.session_ended(true).await,
            Ok(Err(error)) => {
                if error.lets_nobody_in() || error.sqlstate().is_none() {
                    self.session = None;
                }
                ErrorChain(&error).to_string()
            }
            Err(_) => {
                self.session = None;
                "it does not answer".to_owned()
            }
        };
        tracing::debug!(error = said, "The server cannot be looked at.");
    }

    async fn try_look(&mut self) -> Result<(), SourceError> {
        let source = &self.config.source;
        let stream = {
            let started = self.started.borrow();
            if started.number != self.stream {
                self.stream = started.number;
                self.warned.knows(&started.known);
            }
            started.number
        };
        match &self.session {
            Some(database) => lets_in(source, database.server()).await?,
            None => {
                let database = Database::connect(source).await?;
                self.connected(database).await;
            }
        }
        let Some(database) = &self.session else {
            return Ok(());
        };
        let source = &self.config.source;
        let slot = database.slot_facts(&source.slot).await?;
        self.status
            .slot(slot.as_ref().map(SlotFacts::view).as_ref());
        if stream == 0 {
            return Ok(());
        }
        let facts = database.stream_facts_beside(source, slot).await?;
        self.gaps.look(database, source, &facts).await?;
        let found = findings::of_stream(&facts, &self.config, SlotUse::InThisProcess);
        self.warned.say(&found);
        let unfit = self.shapes.judge(&found, facts.slot.as_ref());
        let is_fit = unfit.is_none();
        let seen = unfit.map(|what| Seen { stream, what });
        self.unfit.send_replace(seen);
        if is_fit {
            remember_slot_of_others(database, source, &facts).await?;
            self.gaps.write_down(database, source, &facts).await?;
        }
        Ok(())
    }

    /// Looks who waits for whom.
    async fn glance(&mut self) {
        let stream = self.started.borrow().number;
        let glanced = timeout(PATIENCE, self.try_glance(stream)).await;
        self.keep_session_after(glanced).await;
    }

    async fn try_glance(&mut self, stream: u64) -> Result<(), SourceError> {
        let (Some(database), 1..) = (&self.session, stream) else {
            // Nobody knows.
            self.held_back.send_replace(None);
            return Ok(());
        };
        let standbys = database.standbys(&self.config.source.slot).await?;
        let still = self.stragglers.of(&standbys, Instant::now());
        let held_back = findings::of_standbys(&standbys, &still).map(|finding| finding.to_string());
        self.held_back.send_replace(held_back);
        let synchronous = findings::of_synchronous(&standbys.synchronous);
        if let Some(unfit) = Unfit::of(synchronous.as_slice()) {
            self.let_go(stream, Reason::Synchronous(unfit));
            // Who waited for us goes on when the standbys speak the next time.
            database.let_standbys_speak().await?;
        }
        Ok(())
    }
}
