//! A query's result that the server keeps, and hands out in parts.
//!
//! MySQL runs a cursor's query to its end at once, into an internal temporary table, which needs no
//! privilege. From then on the session is idle between two fetches, and has no transaction, read
//! view or metadata lock. The SQL library has no cursors, so this uses the binlog's kind of connection.

use std::io;
use std::time::Duration;

use mysql_common::constants::{Command, CursorType, StatusFlags};
use tokio::time::timeout;

use crate::source::advisory::Advisory;
use crate::source::mysql::binlog::fields::Fields;
use crate::source::mysql::binlog::stream::handshake;
use crate::source::mysql::binlog::stream::socket::Exchange;
use crate::source::mysql::connection::{Connection, SESSION_SETTINGS_SQL, TextRow, literal, quote};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::login;
use crate::source::mysql::options::MySqlOptions;

type Result<T> = std::result::Result<T, MySqlError>;

/// The settings that the cursor's session takes from that of the rows.
const SHARED_SETTINGS: &str = "DATABASE(), @@time_zone, @@wait_timeout";
const LISTING: &str = "listing a table's rows in order";
/// The time without a response after which the server is asked whether it is still working.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// An open cursor, on a connection of its own. Dropping it frees the server's temporary space.
pub(super) struct Cursor {
    exchange: Exchange,
    statement: [u8; 4],
    columns: usize,
    server: String,
    /// The longest time for a fetch, or zero for no limit.
    timeout: Duration,
}

impl Cursor {
    /// Runs a query whose values are all strings, as `session` would. This has no time limit while
    /// the server works, because each attempt at a large table would fail alike.
    pub(super) async fn open(
        options: &MySqlOptions,
        session: &Connection,
        query: &str,
    ) -> Result<Self> {
        let options = login::current_options(options)?;
        let connecting = Box::pin(connect_like(session, &options));
        let (exchange, thread) = login::within_timeout(&options, connecting).await?;
        let mut cursor = Self {
            exchange,
            statement: [0; 4],
            columns: 0,
            server: login::address(&options),
            timeout: options.query_timeout,
        };

        // A proxy can report an id that the server does not know.
        let is_watched = is_working(session, thread).await?.is_some();
        let outcome = {
            let mut executing = Box::pin(cursor.execute(query));
            let mut idle_checks = 0;
            loop {
                if let Ok(outcome) = timeout(CHECK_INTERVAL, &mut executing).await {
                    break outcome;
                }
                if !is_watched || is_working(session, thread).await? == Some(true) {
                    idle_checks = 0;
                    continue;
                }

                // The first time, the response may be on its way.
                idle_checks += 1;
                if idle_checks > 1 {
                    let source = io::ErrorKind::TimedOut.into();
                    break Err(MySqlError::from_io(
                        &login::address(&options),
                        LISTING,
                        source,
                    ));
                }
            }
        };
        outcome.map_err(while_listing).map(|()| cursor)
    }

    async fn execute(&mut self, query: &str) -> Result<()> {
        let prepare = [&[Command::COM_STMT_PREPARE as u8], query.as_bytes()].concat();
        self.exchange.send_command(&prepare).await?;
        let reply = self.exchange.receive().await?;
        let (statement, columns) = parse_prepared(&reply).ok_or_else(|| invalid("a statement"))?;
        self.statement = statement;
        self.columns = columns;
        self.skip_columns().await?;

        // The flags are followed by the number of iterations, which is always 1.
        let arguments = [CursorType::CURSOR_TYPE_READ_ONLY.bits(), 1, 0, 0, 0];
        self.send(Command::COM_STMT_EXECUTE, &arguments).await?;
        let status = self.skip_columns().await?;
        if !status.contains(StatusFlags::SERVER_STATUS_CURSOR_EXISTS) {
            return Err(MySqlError::Protocol("no cursor was opened".to_owned()));
        }
        Ok(())
    }

    /// Receives the description of a result, and returns the status that ends it.
    async fn skip_columns(&mut self) -> Result<StatusFlags> {
        loop {
            if let Some(status) = parse_end(&self.exchange.receive().await?) {
                return Ok(status);
            }
        }
    }

    /// Passes up to `count` rows to `visitor`. Returns `false`, and disconnects, after the last row.
    pub(super) async fn fetch(
        &mut self,
        count: usize,
        visitor: impl FnMut(TextRow) + Send,
    ) -> Result<bool> {
        let limit = self.timeout;
        let fetching = self.receive_rows(count, visitor);
        if limit.is_zero() {
            return fetching.await.map_err(while_listing);
        }

        let Ok(outcome) = timeout(limit, fetching).await else {
            let source = io::ErrorKind::TimedOut.into();
            return Err(MySqlError::from_io(&self.server, LISTING, source));
        };
        outcome.map_err(while_listing)
    }

    async fn receive_rows(
        &mut self,
        count: usize,
        mut visitor: impl FnMut(TextRow) + Send,
    ) -> Result<bool> {
        let count = u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes();
        self.send(Command::COM_STMT_FETCH, &count).await?;
        let status = loop {
            let packet = self.exchange.receive().await?;
            match parse_end(&packet) {
                Some(status) => break status,
                None => visitor(parse_row(&packet, self.columns).ok_or_else(|| invalid("a row"))?),
            }
        };

        let has_more = !status.contains(StatusFlags::SERVER_STATUS_LAST_ROW_SENT);
        if !has_more {
            let quit = [Command::COM_QUIT as u8];
            self.exchange.send_command(&quit).await?;
        }
        Ok(has_more)
    }

    async fn send(&mut self, command: Command, arguments: &[u8]) -> Result<()> {
        let packet = [&[command as u8][..], &self.statement, arguments].concat();
        self.exchange.send_command(&packet).await
    }
}

/// Opens a session on the same server as another one, in which a query has the same result. Also
/// returns its thread's id.
async fn connect_like(session: &Connection, options: &MySqlOptions) -> Result<(Exchange, u64)> {
    let select_server = if session.server().is_mariadb {
        "SELECT @@GLOBAL.server_id"
    } else {
        "SELECT @@GLOBAL.server_uuid"
    };
    let sql = format!("{select_server}, {SHARED_SETTINGS}");
    let rows = session.query(&sql).await?;
    let setting = |index| rows.first().and_then(|row| row.text(index));
    let (Some(server), Some(zone), Some(idle_limit)) = (setting(0), setting(2), setting(3)) else {
        return Err(invalid("a setting"));
    };

    // Another server could lack rows that precede the snapshot's position.
    let mut exchange = handshake::log_in(options).await?;
    if exchange.select(select_server).await? != server {
        let address = login::address(options);
        let message = format!("{address} has led to another server while a table was read");
        return Err(MySqlError::NotYet(message));
    }

    // This connection takes one statement at a time.
    for statement in SESSION_SETTINGS_SQL.split(';') {
        exchange.execute(statement).await?;
    }
    let zone = literal(zone);
    let settings = format!("SET SESSION time_zone = {zone}, wait_timeout = {idle_limit}");
    exchange.execute(&settings).await?;
    if let Some(database) = setting(1) {
        exchange
            .execute(&format!("USE {}", quote(database)))
            .await?;
    }

    let thread = exchange.select("SELECT CONNECTION_ID()").await?;
    Ok((exchange, thread.parse().map_err(|_| invalid("a thread"))?))
}

/// Returns whether one of the account's threads is running a command, unless the server does not show it.
async fn is_working(session: &Connection, thread: u64) -> Result<Option<bool>> {
    let sql = format!("SELECT COMMAND FROM information_schema.PROCESSLIST WHERE ID = {thread}");
    let rows = session.query(&sql).await.unless_refused()?;
    let row = rows.iter().flatten().next();
    Ok(row.map(|row| row.text(0) != Some("Sleep")))
}

/// Returns the ID and the number of columns of a prepared statement that has no parameters.
fn parse_prepared(packet: &[u8]) -> Option<([u8; 4], usize)> {
    let mut fields = Fields(packet.strip_prefix(&[0])?);
    let statement = fields.array()?;
    let columns = fields.u16()?;
    let parameters = fields.u16()?;
    (parameters == 0).then_some((statement, columns.into()))
}

/// Returns the server's status if the packet ends a series of columns or rows.
fn parse_end(packet: &[u8]) -> Option<StatusFlags> {
    let [0xFE, _, _, low, high] = *packet else {
        return None;
    };
    let bits = u16::from_le_bytes([low, high]);
    Some(StatusFlags::from_bits_truncate(bits))
}

/// Reads a row of strings in the binary protocol.
fn parse_row(packet: &[u8], columns: usize) -> Option<TextRow> {
    /// The bit that says whether the first value is NULL.
    const FIRST_BIT: usize = 2;

    let mut fields = Fields(packet.strip_prefix(&[0])?);
    let nulls = fields.take((FIRST_BIT + columns).div_ceil(8))?;

    let mut values = Vec::with_capacity(columns);
    for bit in FIRST_BIT..FIRST_BIT + columns {
        if nulls.get(bit / 8)? & (1 << (bit % 8)) == 0 {
            values.push(Some(fields.packed_bytes()?.to_vec()));
        } else {
            values.push(None);
        }
    }
    fields.0.is_empty().then_some(TextRow(values))
}

/// Names the operation in an error, which the connection takes for a login or a binlog request.
fn while_listing(error: MySqlError) -> MySqlError {
    match error {
        MySqlError::Io { server, source, .. } => MySqlError::from_io(&server, LISTING, source),
        error => error.during(LISTING),
    }
}

fn invalid(what: &str) -> MySqlError {
    MySqlError::Protocol(format!("{what} of a cursor is malformed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_has_nulls_and_no_other_length() {
        let packet = b"\0\x08\x02ab\0";
        let values = vec![Some(b"ab".to_vec()), None, Some(Vec::new())];
        assert_eq!(parse_row(packet, 3), Some(TextRow(values)));

        for columns in [2, 4, 7] {
            assert_eq!(parse_row(packet, columns), None, "{columns}");
        }
    }
}
