//! `init` finds a schedule by the rows, and its file neither sends a row early nor erases its time.

use super::NewUser;
use super::questions::{assert_lines, database_with, run_until};

#[tokio::test(flavor = "multi_thread")]
async fn postponed_rows_within_a_backlog_wait_and_keep_their_time() {
    // Neither end of the table has the rows with a future time.
    let database = database_with(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload text DEFAULT '{}', sent_at timestamptz,
             not_before timestamptz, release_at timestamptz, wake text, fire bigint, ring float8);
         INSERT INTO outbox (sent_at, wake, fire, ring)
         SELECT now(), '2020-01-01T00:00:00Z', 1577836800000, 1577836800.5 FROM generate_series(1, 20);
         INSERT INTO outbox (payload) SELECT '{}' FROM generate_series(21, 2600);
         UPDATE outbox SET release_at = now() + interval '1 day' WHERE id = 1300;
         UPDATE outbox SET wake = (current_date + 2) || 'T00:00:00Z' WHERE id = 1301;
         UPDATE outbox SET fire = extract(epoch FROM now() + interval '1 day') * 1000 WHERE id = 1302;
         UPDATE outbox SET not_before = now() - interval '1 day' WHERE id = 1303;
         UPDATE outbox SET ring = extract(epoch FROM now() + interval '1 day') WHERE id = 1304;
         CLUSTER outbox USING outbox_pkey",
    )
    .await;
    let user = NewUser::new(&database);
    let init = user.init_with("");
    init.assert_error(3, &["release_at or wake or fire or ring?"]);
    assert_lines(&user, &["outboxd.poll.on.delivered=sent_at = now()"]);

    let mut lines = init.stderr.lines();
    let first_choice = lines.find_map(|line| line.trim().strip_prefix("possible value: "));
    user.answer(
        &init,
        &format!("outboxd.poll.due={}", first_choice.unwrap()),
    );
    run_until(
        &user,
        "SELECT sent_at IS NOT NULL FROM outbox WHERE id = 2600",
    )
    .await;

    let untouched = "SELECT string_agg(id::text, ' ' ORDER BY id) FROM outbox
        WHERE sent_at IS NULL OR not_before IS NOT NULL";
    let untouched = database.query_text(untouched).await;
    assert_eq!(untouched.as_deref(), Some("1300 1301 1302 1303 1304"));
}
