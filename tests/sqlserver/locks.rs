//! Application locks (`sp_getapplock`).

use super::pattern::{match_pattern, split_top_level};
use super::value::{DataType, Value};
use super::wire::ResultSet;
use super::{DatabaseState, StatementResult, single_row};

const SELECT_FREE_LOCKS: &str = "SELECT n.number FROM (VALUES {}) AS n (number) WHERE APPLOCK_TEST('public', CONCAT(@P1, n.number), 'Exclusive', 'Session') = 1";
const ACQUIRE_LOCK: &str = "DECLARE @r int; EXEC @r = sp_getapplock @Resource = @P1, @LockMode = '{}', @LockOwner = 'Session', @LockTimeout = 0; SELECT @r";
const TEST_LOCK: &str = "SELECT APPLOCK_TEST('public', @P1, 'Exclusive', 'Session')";
const RELEASE_LOCK: &str = "EXEC sp_releaseapplock @Resource = @P1, @LockOwner = 'Session'";

pub fn execute(
    state: &mut DatabaseState,
    session: u64,
    sql: &str,
    values: &[Value],
) -> StatementResult {
    let name = || values.first().map(ToString::to_string).unwrap_or_default();
    if let Some(numbers) = match_pattern(SELECT_FREE_LOCKS, sql) {
        let numbers = split_top_level(numbers[0], ", ");
        let numbers = numbers.iter().map(|item| item.trim_matches(['(', ')']));
        let free = numbers.filter(|number| {
            let owner = state.locks.get(&format!("{}{number}", name()));
            owner.is_none_or(|owner| *owner == session)
        });
        let rows = free.map(|number| vec![Value::Number(number.parse().unwrap())]);
        return Some(Ok(vec![ResultSet {
            columns: vec![DataType::Number],
            rows: rows.collect(),
        }]));
    }
    if let Some(mode) = match_pattern(ACQUIRE_LOCK, sql) {
        // Each holder of a shared lock has its own entry.
        let (exclusive, shared) = (name(), format!("{} shared by ", name()));
        let entry = match mode[0] {
            "Shared" => format!("{shared}{session}"),
            "Exclusive" => exclusive.clone(),
            _ => return None,
        };
        let mut held_by_others = state.locks.iter().filter(|(_, owner)| **owner != session);
        let has_conflict = held_by_others.any(|(item, _)| {
            *item == exclusive || (entry == exclusive && item.starts_with(&shared))
        });
        if !has_conflict {
            state.locks.insert(entry, session);
        }
        return Some(Ok(single_row(vec![(
            DataType::Number,
            Value::Number(-i64::from(has_conflict)),
        )])));
    }
    match sql {
        TEST_LOCK => {
            let owner = state.locks.get(&name());
            let is_free = owner.is_none_or(|owner| *owner == session);
            Some(Ok(single_row(vec![(
                DataType::Number,
                Value::Number(is_free.into()),
            )])))
        }
        RELEASE_LOCK => {
            state.locks.remove(&name());
            Some(Ok(Vec::new()))
        }
        _ => None,
    }
}
