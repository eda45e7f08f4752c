//! `init` takes over what a stopped worker had claimed, and leaves another worker's mark alone.

use super::NewUser;
use super::questions::{database_with, run_until};

fn values(records: &str) -> Vec<&str> {
    let values = records
        .lines()
        .filter_map(|line| line.rsplit("value=").next());
    values.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_that_expire_after_init_are_sent_in_order() {
    // The index reveals the status of a claim. Without it, only the lease does.
    for index in [
        "CREATE INDEX ON outbox (id) WHERE status IN ('pending', 'sending')",
        "",
    ] {
        let database = database_with(&format!(
            "CREATE TABLE outbox (id serial PRIMARY KEY, key text DEFAULT 'a', payload text,
                 status text NOT NULL DEFAULT 'pending', locked_until timestamptz);
             INSERT INTO outbox (payload, status) VALUES ('old', 'sent'), ('abandoned', 'failed'); {index}"
        ))
        .await;
        let user = NewUser::new(&database);
        user.init_with("").assert_exit(0, &[]);
        database
            .execute(
                "INSERT INTO outbox (key, payload, status, locked_until) VALUES
                     ('b', 'held', 'sending', now() + interval '1 hour'),
                     ('a', 'expired', 'sending', now() - interval '1 hour'),
                     ('a', 'new', 'pending', NULL)",
            )
            .await;
        let records = run_until(
            &user,
            "SELECT status = 'sent' FROM outbox WHERE payload = 'new'",
        )
        .await;
        assert_eq!(values(&records), ["expired", "new"], "{index}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_chosen_mark_of_two_workers_is_tested_and_set() {
    let database = database_with(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload text, published_at timestamptz, kafka_published_at timestamptz);
         CREATE INDEX ON outbox (id) WHERE published_at IS NULL;
         CREATE INDEX ON outbox (id) WHERE kafka_published_at IS NULL;
         INSERT INTO outbox VALUES (DEFAULT, 'old', now(), now())",
    )
    .await;
    let user = NewUser::new(&database);
    let init = user.init_with("");
    assert_eq!(init.code, 3, "{init}");
    user.answer(&init, "outboxd.poll.pending=kafka_published_at IS NULL");
    user.answer(
        &init,
        "outboxd.poll.on.delivered=kafka_published_at = now()",
    );
    database
        .execute(
            "INSERT INTO outbox (payload, published_at) VALUES ('first', now()), ('second', NULL)",
        )
        .await;
    let marked = "SELECT count(kafka_published_at) = 3 AND count(published_at) = 2 FROM outbox";
    assert_eq!(values(&run_until(&user, marked).await), ["first", "second"]);
}
