//! Divides a polled table among instances, with named locks that end with their session.
//!
//! These locks are exclusive, so there is no shared lock for the instances that divide keys. An
//! instance instead takes its own kind of lock first, and gives it back if one of the other kind is
//! held. Lock names are global to a server, and all releases must agree on them.

use super::{Database, Result};
use crate::model::RelationId;
use crate::source::poll::{Share, Sharing};

/// The number of locks of each kind. Any further instance is not shown, and has no fair share.
const SLOTS: i32 = Share::PARTS;

/// The kinds of lock on a table.
#[derive(Clone, Copy)]
pub(super) enum Lock {
    /// The whole table. Only number 0 is used.
    Table,
    /// A part of its keys.
    Part,
    /// An instance that polls the table or stands by.
    Member,
    /// The member with the same number, if it divides keys.
    Sharer,
}

impl Lock {
    fn name(self, table: RelationId, number: i32) -> String {
        let kind = match self {
            Self::Table => "table",
            Self::Part => "part",
            Self::Member => "member",
            Self::Sharer => "sharer",
        };
        format!("outboxd:poll:{}:{kind}:{number}", table.0)
    }

    fn names(self, table: RelationId, numbers: impl IntoIterator<Item = i32>) -> Vec<String> {
        let numbers = numbers.into_iter();
        numbers.map(|number| self.name(table, number)).collect()
    }

    fn all_names(self, table: RelationId) -> Vec<String> {
        let count = if matches!(self, Self::Table) {
            1
        } else {
            SLOTS
        };
        self.names(table, 0..count)
    }
}

impl Database {
    /// Calls a lock function for each name, in order, and returns the results.
    async fn call(&self, function: &str, rest: &str, names: &[String]) -> Result<Vec<Option<u64>>> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let calls = names.iter().map(|it| format!("{function}('{it}'{rest})"));
        let sql = format!("SELECT {}", Vec::from_iter(calls).join(", "));
        let rows = self.connection.query(&sql).await?;
        let results = (0..names.len()).map(|index| rows.first()?.parse(index));
        Ok(results.collect())
    }

    /// Takes the locks that are free, and returns the outcome for each.
    pub(super) async fn try_locks(&self, names: &[String]) -> Result<Vec<bool>> {
        let results = self.call("GET_LOCK", ", 0", names).await?;
        Ok(results.into_iter().map(|it| it == Some(1)).collect())
    }

    /// Releases those of the locks that this session holds.
    async fn unlock(&self, names: &[String]) -> Result<()> {
        self.call("RELEASE_LOCK", "", names).await.map(drop)
    }

    /// Returns the session that holds each lock.
    pub(super) async fn find_holders(&self, names: &[String]) -> Result<Vec<Option<u64>>> {
        self.call("IS_USED_LOCK", "", names).await
    }

    /// Returns the session that holds each lock of a kind, by its number.
    pub(super) async fn holders(&self, table: RelationId, kind: Lock) -> Result<Vec<Option<u64>>> {
        self.find_holders(&kind.all_names(table)).await
    }

    async fn is_held(&self, table: RelationId, kind: Lock) -> Result<bool> {
        Ok(self.holders(table, kind).await?.iter().any(Option::is_some))
    }

    async fn find_free(&self, table: RelationId, kind: Lock) -> Result<Vec<i32>> {
        let holders = (0..).zip(self.holders(table, kind).await?);
        let free = holders.filter(|(_, holder)| holder.is_none());
        Ok(free.map(|(number, _)| number).collect())
    }

    /// Makes this session a member, and returns its empty share.
    pub(in crate::source::mysql) async fn register(
        &self,
        table: RelationId,
        sharing: Sharing,
    ) -> Result<Share> {
        for slot in self.find_free(table, Lock::Member).await? {
            if self.try_locks(&Lock::Member.names(table, [slot])).await? == [true] {
                let slot = (sharing == Sharing::Keys).then_some(slot);
                self.try_locks(&Lock::Sharer.names(table, slot)).await?;
                break;
            }
        }
        Ok(Share::new(table, sharing))
    }

    /// Claims free parts up to a fair share, and returns the number of surplus parts.
    pub(in crate::source::mysql) async fn claim(&self, share: &mut Share) -> Result<usize> {
        let table = share.table();
        if share.is_settled() {
            return Ok(0);
        }
        let (kind, other_kind, wanted) = if share.shares_keys() {
            let sharers = self.holders(table, Lock::Sharer).await?;
            let others = sharers
                .iter()
                .flatten()
                .filter(|id| **id != self.session_id);
            let instances = others.count() + 1;
            if share.parts_to_claim(instances, 0..share.parts()).is_empty() {
                return Ok(share.surplus(instances));
            }
            let free = self.find_free(table, Lock::Part).await?;
            let parts = share.parts_to_claim(instances, free);
            (Lock::Part, Lock::Table, parts)
        } else {
            (Lock::Table, Lock::Part, vec![0])
        };
        let outcomes = self.try_locks(&kind.names(table, wanted.clone())).await?;
        let taken = wanted.into_iter().zip(outcomes);
        let taken = Vec::from_iter(taken.filter_map(|(part, is_taken)| is_taken.then_some(part)));
        match !taken.is_empty() && self.is_held(table, other_kind).await? {
            true => self.unlock(&kind.names(table, taken)).await?,
            false => share.add_parts(taken),
        }
        Ok(0)
    }

    /// Releases some parts of a table's keys.
    pub(in crate::source::mysql) async fn release(
        &self,
        share: &mut Share,
        count: usize,
    ) -> Result<()> {
        let names = Lock::Part.names(share.table(), share.remove_parts(count));
        self.unlock(&names).await
    }

    /// Releases all locks on a table.
    pub(in crate::source::mysql) async fn unregister(&self, share: &mut Share) -> Result<()> {
        share.remove_parts(share.size());
        let kinds = [Lock::Table, Lock::Part, Lock::Sharer, Lock::Member];
        let names = kinds.map(|kind| kind.all_names(share.table()));
        self.unlock(&names.concat()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_names_are_those_of_earlier_releases() {
        let kinds = [Lock::Table, Lock::Part, Lock::Member, Lock::Sharer];
        let last = kinds.map(|kind| kind.all_names(RelationId(7)).pop().unwrap());
        let expected = ["table:0", "part:63", "member:63", "sharer:63"];
        assert_eq!(last, expected.map(|it| format!("outboxd:poll:7:{it}")));
    }
}
