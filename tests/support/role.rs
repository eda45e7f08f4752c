//! The kinds of role with which a WAL connector has the whole guarantee.
//!
//! In the guarantee suite and in the gap tests, a test's name or a case's seed selects one.
//! `OUTBOXD_TEST_ROLE=owner`, `topic` or `publication` gives all of them that role.

use super::database::TestDatabase;
use super::outboxd::Setup;

/// The variable that gives every test the same kind of role.
const ROLE_VAR: &str = "OUTBOXD_TEST_ROLE";

/// A role with `REPLICATION` and `SELECT`, by the place in which its connector stores its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It owns the connector's publication.
    Owner,
    /// It owns nothing, and the file names an offsets topic.
    WithTopic,
    /// It owns only the empty publication from `outboxd setup`.
    WithEmptyPublication,
}

impl Role {
    pub const ALL: [Self; 3] = [Self::Owner, Self::WithTopic, Self::WithEmptyPublication];

    /// Returns the role of a numbered case. Consecutive cases have different ones.
    pub fn for_case(number: u64) -> Self {
        match std::env::var(ROLE_VAR).unwrap_or_default().as_str() {
            "" => Self::ALL[number as usize % Self::ALL.len()],
            "owner" => Self::Owner,
            "topic" => Self::WithTopic,
            "publication" => Self::WithEmptyPublication,
            other => panic!("{ROLE_VAR} must be owner, topic or publication, not {other}"),
        }
    }

    /// Returns the role of the running test, which follows from its name.
    pub fn for_this_test() -> Self {
        let thread = std::thread::current();
        let name = std::env::var("NEXTEST_TEST_NAME").ok();
        let name = name.as_deref().or(thread.name()).unwrap_or_default();

        let role = Self::for_case(name.bytes().map(u64::from).sum());
        println!("the connector's role is {role:?}");
        role
    }

    /// Makes a connector use this role, which has the database's name.
    pub fn configure(self, setup: &mut Setup, database: &TestDatabase) {
        setup.set("database.user", &database.name);
        if self == Self::WithTopic {
            setup.set("offset.storage.topic", &state_topic(database));
        }
    }

    /// Has `outboxd setup` create the role and whatever else a connector of table `outbox` needs.
    /// Unless the role is to own the publication, a migration has created that before.
    pub async fn create(self, setup: &Setup, database: &TestDatabase) {
        let name = &database.name;
        if self != Self::Owner {
            let sql = format!("CREATE PUBLICATION {name} FOR TABLE outbox");
            database.execute(&sql).await;
        }

        let port = database.services.pg_port;
        let url = format!("postgres://postgres:postgres@localhost:{port}");
        let output = setup.run_command("setup", &["--apply", "--as", &url]);
        output.assert_exit(0, &[]);

        let owned = format!(
            "SELECT string_agg(pubname, ',') FROM pg_publication WHERE pubowner = '{name}'::regrole"
        );
        let expected = match self {
            Self::Owner => Some(name.clone()),
            Self::WithTopic => None,
            Self::WithEmptyPublication => Some(empty_publication(database)),
        };
        assert_eq!(database.query_text(&owned).await, expected, "{output}");
    }
}

/// Returns the offsets topic of [`Role::WithTopic`]. Other tests' first starts would search a topic
/// that has "offset" in its name.
pub fn state_topic(database: &TestDatabase) -> String {
    format!("{}-state", database.name)
}

/// Returns the publication of [`Role::WithEmptyPublication`].
pub fn empty_publication(database: &TestDatabase) -> String {
    format!("outboxd_state_{}", database.name)
}
