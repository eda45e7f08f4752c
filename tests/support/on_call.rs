//! What an on-call engineer does about a blocked event, in the same way for every source and sink.

use serde_json::Value;

use super::eventually;
use super::missing_events::run_as_printed;
use super::outboxd::{Outboxd, Setup};

pub struct OnCall<'a> {
    pub setup: &'a Setup,
    pub outboxd: &'a Outboxd,
}

impl OnCall<'_> {
    fn ask(&self, command: &str, arguments: &[&str]) -> (i32, Value) {
        let address = self.outboxd.http_address().expect("outboxd listens");
        let arguments = [arguments, &["--json", "--http", &address]].concat();
        let output = self.setup.run_command(command, &arguments);
        let json = serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output}"));
        (output.code, json)
    }

    pub fn state_of(&self, id: &str) -> Value {
        self.ask("find", &[id]).1["state"].take()
    }

    pub async fn wait_for_blocker(&self, id: &str) {
        eventually("the instance names the blocker", async || {
            let (_, overview) = self.outboxd.get("/overview").await;
            let overview: Value = serde_json::from_str(&overview).ok()?;
            (overview["connectors"][0]["blockers"][0]["id"] == id).then_some(())
        })
        .await;
    }

    /// Waits until `status` names the event, checks what `find` says about it and about a later one with
    /// its key, and runs the printed command. Returns the blocker.
    pub async fn release(&self, id: &str, follower: &str) -> Value {
        self.wait_for_blocker(id).await;

        let (code, mut status) = self.ask("status", &[]);
        assert!(
            code == 1 && status.get("pending_events").is_some(),
            "{status}"
        );
        let blocker = status["blockers"][0].take();
        assert_eq!(blocker["id"], id, "{status}");

        let own_state = if blocker["cause"] == "rows_dead" {
            "dead"
        } else {
            "blocking"
        };
        assert_eq!(
            [self.state_of(id), self.state_of(follower)],
            [own_state, "blocked"]
        );

        let command = blocker["command"].as_str().expect("a command");
        let output = run_as_printed(command.trim_start_matches("outboxd "));
        output.assert_exit(0, &["The running instance continues"]);
        assert_eq!(self.state_of(id), "discarded");
        blocker
    }

    /// Checks that a repair leaves the skipped event alone.
    pub fn assert_repair_sends_nothing(&self) {
        let output = self
            .setup
            .run_command("audit", &["--all", "--send", "--json"]);
        output.assert_exit(0, &[]);
        let audit: Value = serde_json::from_str(&output.stdout).expect("JSON");
        assert_eq!([&audit["discarded"], &audit["missing"]], [1, 0], "{audit}");
    }
}
