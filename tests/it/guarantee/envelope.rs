//! The scenarios that always run without the router too. `OUTBOXD_TEST_FORM=envelope` runs all of them so.

use super::form::Form;
use super::source::{Publication, Source, Wal};
use super::{log, one_row};
use crate::support::role::Role;

async fn source() -> Box<dyn Source> {
    Box::new(
        Wal::with_form(
            Publication::OfOutboxes,
            Role::for_this_test(),
            Form::Envelope,
        )
        .await,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn inserts_bypass_the_log() {
    log::inserts_bypass_the_log(source().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_event_is_found_and_skipped() {
    one_row::rejected_event_is_found_and_skipped(source().await).await;
}
