//! Application locks (`sp_getapplock`), and the sessions that hold them.

use super::pattern::{match_pattern, split_top_level};
use super::value::{DataType, Value};
use super::wire::{ResultSet, SqlError};
use super::{DatabaseState, StatementResult, now, single_row};

const SELECT_FREE_LOCKS: &str = "SELECT @P2 + n.number FROM (VALUES {}) AS n (number) WHERE APPLOCK_TEST('public', CONCAT(@P1, @P2 + n.number), 'Exclusive', 'Session') = 1";
const ACQUIRE_LOCK: &str = "EXEC @r = sp_getapplock @Resource = @P{}, @LockMode = '{}', @LockOwner = 'Session', @LockTimeout = 0";
const TEST_LOCK: &str = "SELECT APPLOCK_TEST('public', @P1, 'Exclusive', 'Session')";
const RELEASE_LOCK: &str = "EXEC sp_releaseapplock @Resource = @P{}, @LockOwner = 'Session'";
const SELECT_SESSION_AND_TIME: &str =
    "SELECT @@SPID, DATEDIFF_BIG(second, '20200101', SYSUTCDATETIME())";
const SECONDS_BEFORE_2020: i64 = 1_577_836_800;
const LOCK_NOT_HELD: SqlError = SqlError {
    number: 1223,
    message: "Cannot release the application lock because it is not currently held.",
};

/// Returns the start of the names of a shared lock's entries. Each holder has its own.
fn shared_prefix(name: &str) -> String {
    format!("{name} shared by ")
}

fn can_lock(state: &DatabaseState, session: u64, name: &str, is_shared: bool) -> bool {
    let prefix = shared_prefix(name);
    let sharers = state.locks.range(prefix.clone()..);
    let mut sharers = sharers.take_while(|(entry, _)| entry.starts_with(&prefix));
    state.locks.get(name).is_none_or(|owner| *owner == session)
        && (is_shared || sharers.all(|(_, owner)| *owner == session))
}

fn number(number: i64) -> Vec<ResultSet> {
    single_row(vec![(DataType::Number, Value::Number(number))])
}

pub fn execute(
    state: &mut DatabaseState,
    session: u64,
    sql: &str,
    values: &[Value],
) -> StatementResult {
    let parameter = |number: &str| values[number.parse::<usize>().unwrap() - 1].to_string();
    if let Some(numbers) = match_pattern(SELECT_FREE_LOCKS, sql) {
        let (numbers, prefix) = (split_top_level(numbers[0], ", "), parameter("1"));
        let parse = |text: &str| text.trim_matches(['(', ')']).parse::<i64>().unwrap();
        let first = parse(&parameter("2"));
        let numbers = numbers.iter().map(|item| first + parse(item));
        let free = numbers.filter(|it| can_lock(state, session, &format!("{prefix}{it}"), false));
        let rows = free.map(|number| vec![Value::Number(number)]);
        return Some(Ok(vec![ResultSet {
            columns: vec![DataType::Number],
            rows: rows.collect(),
        }]));
    }
    if sql == TEST_LOCK {
        return Some(Ok(number(
            can_lock(state, session, &parameter("1"), false).into(),
        )));
    }
    if sql == SELECT_SESSION_AND_TIME {
        let Value::Time(ticks) = now() else {
            return None;
        };
        let seconds = ticks / 10_000_000 - SECONDS_BEFORE_2020 + state.lock_clock_offset;
        let row = [session.cast_signed(), seconds].map(Value::Number);
        return Some(Ok(vec![ResultSet::from_rows(vec![row.into()])]));
    }
    if let Some(id) = sql.strip_prefix("KILL ") {
        if let Err(error) = state.permissions.require_administrator() {
            return Some(Err(error));
        }
        state.end_session(id.parse().ok()?);
        return Some(Ok(Vec::new()));
    }
    let (mut results, mut status) = (Vec::new(), 0);
    for statement in sql
        .strip_prefix("DECLARE @r int; ")
        .unwrap_or(sql)
        .split("; ")
    {
        if let Some(parts) = match_pattern(ACQUIRE_LOCK, statement) {
            let name = parameter(parts[0]);
            let entry = match parts[1] {
                "Shared" => format!("{}{session}", shared_prefix(&name)),
                "Exclusive" => name.clone(),
                _ => return None,
            };
            let is_granted = can_lock(state, session, &name, entry != name);
            state.locks.extend(is_granted.then_some((entry, session)));
            status = i64::from(is_granted) - 1;
        } else if let Some(parts) = match_pattern(RELEASE_LOCK, statement) {
            let name = parameter(parts[0]);
            let entries = [format!("{}{session}", shared_prefix(&name)), name];
            let Some(entry) = entries
                .iter()
                .find(|it| state.locks.get(*it) == Some(&session))
            else {
                return Some(Err(LOCK_NOT_HELD));
            };
            state.locks.remove(entry);
        } else if statement == "SELECT @r" {
            results.extend(number(status));
        } else {
            return None;
        }
    }
    Some(Ok(results))
}
