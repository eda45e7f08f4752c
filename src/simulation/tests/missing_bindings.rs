//! An event that no queue receives delays only its own key, and is not lost.

use std::time::Duration;

use tokio::time::Instant;

use super::script::{SOURCES, connectors};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault::MissingBinding;
use crate::simulation::options::Sink;

#[test]
fn other_keys_pass_an_unroutable_event() {
    for mut options in connectors(SOURCES, &[Sink::Queued]) {
        options.has_exchanges = true;
        check(options, &[MissingBinding], async |run| {
            let end = Instant::now() + Duration::from_secs(86_400);
            run.broker.lock().unbound_until.insert(b"a".to_vec(), end);
            run.start(0);
            run.commit_each(&[event("a"), event("b"), event("a")]).await;
            run.wait_for_cause(Cause::Unroutable).await;
            run.commit(&[event("b")]).await;
            let have_passed = || run.first_copies("claims") == [1, 3];
            run.wait_until("the other key passes", have_passed).await;
            assert!(run.database.pending().contains(&0));
            run.broker.lock().unbound_until.clear();
            run.finish().await;
            assert_eq!(run.first_copies("claims"), [1, 3, 0, 2]);
        });
    }
}
