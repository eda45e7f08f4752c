//! Renders the declarations of the causes as docs/reference/causes.md.

use super::{format_table, join_lines};
use crate::model::Cause;
use crate::ops::Runbook;

const INTRODUCTION: &str = r#"# Causes and the verdict

When a connector is not delivering or needs attention, outboxd names the cause. Match on the cause in scripts and log
queries: its name is stable, whereas the wording of a message can change. Later releases may add causes.

The cause alone determines the runbook and the severity:

| Severity | Meaning | Status page | `status`, `check` | [Alerts](../operate/monitor.md#alerts) |
|---|---|---|---|---|
| `page` | Delivery has stopped, or events or the database are at risk. | Red | Exit with 1 | Page if it lasts |
| `warn` | It can wait for working hours. | Amber | Exit code unchanged | Warn if it lasts |
| `info` | An expected state | Grey or amber | Exit code unchanged | None |

## The verdict

A connector's verdict is its most urgent problem: the one with the highest severity, then the one that stops delivery,
then the one that comes first in the [list of causes](#causes). It is shown in these places:

| Where | What |
|---|---|
| Log | A problem is logged when it starts. One that lasts is repeated as "Still not delivering" or "Still unresolved": every minute as an error if it pages, and every hour as a warning otherwise. JSON lines have `cause` and `severity`. |
| `/health/ready` | `cause`, `severity` and `runbook`, also for a problem that does not affect readiness |
| `/overview`, `/report` | The same, and `problems`, which lists them all with `since` (Unix seconds) and `detail`. Errors have `cause`, and interruptions `cause_name`. |
| `/metrics` | `outboxd_problem`, which is 1 for the verdict |
| `status`, `check`, and `find` for a pending event | A line that starts with `ok`, `info`, `warn`, `page` or `unknown`. `status --json` has it as `verdict`, with `severity`, `cause`, `runbook`, `unknown` and `instance_problems`. |

Only the running process knows whether events are being delivered, so the commands ask it, at the HTTP address in the
configuration or at `--http HOST:PORT`. If nothing responds, or a standby or another connector does, the verdict is
`unknown` unless `status` finds a problem in the database, such as [late events](../operate/monitor.md#late-events). That alone
does not change the exit code, so a script that needs proof of delivery must test the verdict, or use `outboxd health`.
`status` also exits with 1 for dead and rejected rows, and if nothing reads events whose age is unknown.

## Causes
"#;

pub(super) fn render() -> String {
    let rows = Cause::ALL.iter().map(|cause| {
        let link = Runbook::find(cause.runbook()).unwrap().link();
        let label = cause.runbook().unwrap_or("first steps");
        [
            format!("`{cause}`"),
            cause.severity().name().to_owned(),
            join_lines(cause.meaning()),
            format!("[{label}](../runbooks/{link})"),
        ]
    });
    INTRODUCTION.to_owned() + &format_table(["Cause", "Severity", "Meaning", "Runbook"], rows)
}
