//! The polling interface contract on tables without row numbers.

use outboxd::internals::poll::{PollSource, Polling};

use crate::poll::contract::{Fixture, SqlFixture, load};
use crate::sqlserver::events::{COMPOSITE_KEY, Events, UUID_KEY};
use crate::support::outboxd::Setup;

/// A table with a composite key and SQL row states, or with a UUID and conventional columns.
struct EventsFixture<const HAS_STATES: bool>(Events);

impl<const HAS_STATES: bool> Fixture for EventsFixture<HAS_STATES> {
    const COLUMNS: [&str; 3] = ["EventId", "AggregateId", "Payload"];

    async fn create() -> Self {
        let conventional =
            "ProcessedAt datetime2 NULL, Attempts int NULL, LastError nvarchar(50) NULL";
        Self(match HAS_STATES {
            true => Events::create(COMPOSITE_KEY).await,
            false => Events::with_columns(&format!("{UUID_KEY}, {conventional}")).await,
        })
    }

    fn settings(&self) -> (Box<dyn PollSource>, Polling) {
        let setup = match HAS_STATES {
            true => self.0.setup(),
            false => self.0.plain_setup(),
        };
        EventsFixture::<false>::load_settings(setup)
    }

    async fn insert(&self, key: &str) -> String {
        self.0.insert(key).await
    }

    async fn set_payload(&self, id: &str, payload: &str) {
        self.0.update(id, &format!("Payload = '{payload}'")).await;
    }
}

impl SqlFixture for EventsFixture<false> {
    const STATE_COLUMNS: [&str; 3] = ["ProcessedAt", "Attempts", "LastError"];

    fn connector(&self) -> Setup {
        self.0.plain_setup()
    }

    fn load_settings(setup: Setup) -> (Box<dyn PollSource>, Polling) {
        load(setup).into_polled()
    }
}

mod uuid_key {
    crate::poll::contract::contract_tests!(
        super::EventsFixture<false>:
        discard_and_retry_that_leave_row_dead_are_refused,
        value_that_column_cannot_hold_is_reported
    );
    crate::poll::contract::contract_tests!(super::EventsFixture<false>);
}

mod composite_key_and_states {
    crate::poll::contract::contract_tests!(
        super::EventsFixture<true>:
        reads_preserve_key_order_and_skip_in_flight_rows,
        marked_row_is_never_read_or_marked_again,
        mark_and_rejection_skip_changed_row,
        blocked_rows_and_keys_are_skipped_until_cursor_restarts,
        held_rows_and_their_keys_are_skipped,
        instances_sharing_table_read_each_row_once
    );
}
