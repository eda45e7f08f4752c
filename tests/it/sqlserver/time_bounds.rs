//! Selection of events with `--since` and `--until`.

use super::columns::fixture;

#[tokio::test(flavor = "multi_thread")]
async fn times_keep_their_offset_in_any_language_and_column_zone() {
    for (mode, definition, hours) in [
        ("log", "datetime2", [9, 11, 13]),
        ("poll", "datetime", [9, 11, 13]),
        ("log", "datetime2 DEFAULT GETDATE()", [14, 16, 18]),
        ("poll", "datetime2 DEFAULT GETDATE()", [14, 16, 18]),
    ] {
        let fixture = fixture(
            mode,
            &format!(
                "Id int IDENTITY PRIMARY KEY, MessageId uniqueidentifier NOT NULL DEFAULT NEWID(), \
                 Type nvarchar(20) NOT NULL DEFAULT 'T', PartitionKey nvarchar(20) NULL, \
                 Payload nvarchar(max) NULL, ProcessedAt datetime2 NULL, CreatedAt {definition}"
            ),
        );
        for (payload, hour) in ["early", "wanted", "late"].into_iter().zip(hours) {
            fixture.mock.run(&format!(
                "INSERT INTO dbo.OutboxMessages (Payload, CreatedAt) VALUES ('{payload}', '2026-03-04T{hour}:00:00')"
            ));
        }
        fixture.mock.state().utc_offset = 5 * 60;
        fixture.mock.state().is_day_first = definition == "datetime";
        let replay = |since, until| {
            let arguments = ["--since", since, "--until", until];
            fixture.setup.run_command("replay", &arguments)
        };
        // In the polled table, the earlier row is pending, so it does not show that no row was deleted.
        replay("2026-03-04 12:00:00+02:00", "2026-03-04 12:00:00")
            .assert_exit(i32::from(mode == "poll"), &["wanted", "1 event"]);
        let ambiguous = replay("03/04/2026", "2026-03-05");
        assert!(
            ambiguous.code != 0 && ambiguous.stderr.contains("is not a valid time"),
            "{ambiguous}"
        );
        fixture.mock.assert_no_unknown_statements();
    }
}
