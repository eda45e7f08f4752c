//! Backup and restore of a database.

use super::MockSqlServer;
use super::cdc::CdcState;
use super::table::Table;

/// The tables of a database, with its transaction log, change tables and position table.
pub struct Backup {
    tables: Vec<Table>,
    cdc: CdcState,
}

impl MockSqlServer {
    /// Takes a backup. No transaction may be open.
    pub fn back_up(&self) -> Backup {
        let state = self.state();
        Backup {
            tables: state.tables.clone(),
            cdc: state.cdc.clone(),
        }
    }

    /// Ends all sessions, and restores a backup. Later commits reuse the LSNs that followed it.
    pub fn restore(&self, backup: Backup) {
        let mut state = self.state();
        for session in Vec::from_iter(state.sessions.keys().copied()) {
            state.end_session(session);
        }
        state.tables = backup.tables;
        state.cdc = backup.cdc;
    }
}
