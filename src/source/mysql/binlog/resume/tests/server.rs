//! A model of a MySQL server: its transactions, its binlog files, and the streams that it sends.

use async_trait::async_trait;
use uuid::Uuid;

use crate::source::mysql::binlog::columns::KnownDefinitions;
use crate::source::mysql::binlog::columns::tests::{define, encode_map, table};
use crate::source::mysql::binlog::event::{BinlogEvent, Body, Rows, RowsKind};
use crate::source::mysql::binlog::position::{BinlogFile, FIRST_EVENT};
use crate::source::mysql::binlog::resume::{LogServer, LogStream};
use crate::source::mysql::binlog::server::{LogEnd, LogState};
use crate::source::mysql::binlog::stream::{DumpRequest, DumpStart};
use crate::source::mysql::error::{DumpRefusal, MySqlError};
use crate::source::mysql::gtid::{Gtid, GtidOrigin, GtidSet, Run};

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Write {
    Event,
    /// An event whose row is deleted at once, so that only the binlog has it.
    DeletedEvent,
    Other,
}

/// A committed transaction. Its ID is also that of its event, and is never used again.
#[derive(Debug, Clone, Copy)]
pub(super) struct Commit {
    pub(super) id: u32,
    pub(super) write: Write,
    pub(super) time: u32,
    pub(super) server_id: u32,
    pub(super) gtid: Option<Gtid>,
}

#[derive(Clone)]
pub(super) struct File {
    pub(super) name: BinlogFile,
    pub(super) created: u32,
    previous: GtidSet,
    pub(super) commits: Vec<Commit>,
}

#[derive(Clone, Default)]
pub(super) struct Server {
    pub(super) id: u32,
    pub(super) now: u32,
    pub(super) started: u32,
    pub(super) has_gtids: bool,
    /// The transactions that the tables reflect, whether or not the binlog has them.
    pub(super) history: Vec<Commit>,
    /// The transactions that a lagging replica has still to apply.
    pub(super) backlog: Vec<Commit>,
    pub(super) files: Vec<File>,
    /// What the server has become by the time that a stream for delivery is requested.
    pub(super) successor: Option<Box<Self>>,
}

#[derive(Clone)]
enum Content {
    Rotate(BinlogFile),
    Description,
    Previous(GtidSet),
    Gtid(Option<Gtid>),
    Statement(&'static str),
    TableMap(Vec<u8>),
    Row(Vec<u8>),
    Xid,
    Shutdown,
    Refusal(DumpRefusal),
}

/// An event of a file or a stream.
#[derive(Clone)]
struct Entry {
    start: u64,
    end: u64,
    time: u32,
    commit: Option<Commit>,
    content: Content,
}

pub(super) struct Stream {
    uuid: String,
    entries: Vec<Entry>,
    sent: usize,
}

pub(super) fn gtids_of(commits: &[Commit]) -> GtidSet {
    let gtids = commits.iter().filter_map(|commit| commit.gtid);
    let to_run = |gtid: Gtid| Run::new(gtid.origin, gtid.number, gtid.number);
    gtids.filter_map(to_run).collect()
}

impl Commit {
    fn contents(&self) -> Vec<Content> {
        let gtid = Content::Gtid(self.gtid);
        if self.write == Write::Other {
            return vec![gtid, Content::Statement("DROP USER u")];
        }

        let map = Content::TableMap(encode_map("id"));
        let row = Content::Row(format!("\x01\x01\0\x04{:04}", self.id).into_bytes());
        vec![gtid, Content::Statement("BEGIN"), map, row, Content::Xid]
    }
}

impl File {
    fn entries(&self) -> Vec<Entry> {
        let header = [
            Content::Description,
            Content::Previous(self.previous.clone()),
        ];
        let mut contents = Vec::from(header.map(|content| (None, content)));
        for commit in &self.commits {
            contents.extend(
                commit
                    .contents()
                    .into_iter()
                    .map(|content| (Some(*commit), content)),
            );
        }

        let mut end = FIRST_EVENT;
        let place = |(commit, content): (Option<Commit>, Content)| {
            let start = end;
            end += match content {
                Content::Statement(sql) => sql.len() as u64,
                _ => 10,
            };
            let time = commit.map_or(self.created, |commit| commit.time);
            Entry {
                start,
                end,
                time,
                commit,
                content,
            }
        };
        contents.into_iter().map(place).collect()
    }

    pub(super) fn size(&self) -> u64 {
        self.entries().last().unwrap().end
    }

    /// Returns the offset of the last transaction's `BEGIN`.
    pub(super) fn last_begin(&self) -> Option<u64> {
        let is_begin = |entry: &Entry| matches!(entry.content, Content::Statement("BEGIN"));
        Some(self.entries().into_iter().rfind(is_begin)?.start)
    }

    /// Returns what the server sends of this file. It checks only that the offset is plausible.
    fn send(&self, offset: u64) -> Vec<Entry> {
        let announce = |content| Entry {
            start: offset,
            end: offset,
            time: self.created,
            commit: None,
            content,
        };
        let mut sent = vec![announce(Content::Rotate(self.name.clone()))];
        if offset > FIRST_EVENT {
            sent.push(announce(Content::Description));
        }

        let mut entries = self.entries();
        entries.retain(|entry| entry.end > offset);
        if entries.first().is_some_and(|entry| entry.start != offset) {
            sent.push(announce(Content::Refusal(DumpRefusal::Unreadable)));
        }
        sent.extend(entries);
        // Every file seems complete, so that no loss is excused by a crash that the reader has seen.
        sent.push(announce(Content::Shutdown));
        sent
    }
}

impl Server {
    pub(super) fn uuid(&self) -> Uuid {
        Uuid::from_u128(self.id.into())
    }

    pub(super) fn newest(&self) -> &File {
        self.files.last().unwrap()
    }

    pub(super) fn logged(&self) -> Vec<Commit> {
        self.files
            .iter()
            .flat_map(|file| file.commits.clone())
            .collect()
    }

    fn purged(&self) -> GtidSet {
        gtids_of(&self.history).difference(&gtids_of(&self.logged()))
    }

    /// Commits a transaction with the lowest free GTID. A replica applies its backlog first.
    pub(super) fn commit(&mut self, id: u32, write: Write) {
        self.catch_up();

        let executed = gtids_of(&self.history);
        let origin = GtidOrigin::new(self.uuid(), b"").unwrap();
        let mut gtids = (1..).map(|number| Gtid { origin, number });
        let gtid = gtids
            .find(|gtid| !executed.contains(gtid))
            .filter(|_| self.has_gtids);

        self.apply(Commit {
            id,
            write,
            time: self.now,
            server_id: self.id,
            gtid,
        });
    }

    pub(super) fn apply(&mut self, commit: Commit) {
        self.history.push(commit);
        self.files.last_mut().unwrap().commits.push(commit);
    }

    pub(super) fn catch_up(&mut self) {
        for commit in std::mem::take(&mut self.backlog) {
            self.apply(commit);
        }
    }

    pub(super) fn open_file(&mut self, number: u64) {
        let earlier = |file: &File| file.previous.union(&gtids_of(&file.commits));
        self.files.push(File {
            name: BinlogFile::parse(&format!("binlog.{number:06}")).unwrap(),
            created: self.now,
            previous: self.files.last().map(earlier).unwrap_or_default(),
            commits: Vec::new(),
        });
    }

    /// Starts the next file, as the server also does at each restart.
    pub(super) fn rotate(&mut self) {
        self.open_file(self.newest().name.number() + 1);
    }

    /// Runs `RESET BINARY LOGS AND GTIDS TO first_file`.
    pub(super) fn reset(&mut self, first_file: u64) {
        self.history
            .iter_mut()
            .for_each(|commit| commit.gtid = None);
        self.files.clear();
        self.open_file(first_file);
    }

    /// Restarts without the last transaction of the newest file.
    pub(super) fn crash(&mut self) {
        if self.files.last_mut().unwrap().commits.pop().is_some() {
            self.history.pop();
        }
        self.restart();
    }

    pub(super) fn restart(&mut self) {
        self.started = self.now;
        self.rotate();
    }

    /// Returns the index of the file and the offset at which a request starts.
    fn find_start(&self, start: &DumpStart) -> Result<(usize, u64), DumpRefusal> {
        let mut files = self.files.iter();
        match start {
            DumpStart::File { name, offset } => {
                match files.position(|file| file.name.name() == name) {
                    None => Err(DumpRefusal::MissingFile),
                    Some(index) if *offset > self.files[index].size() => Err(DumpRefusal::PastEnd),
                    Some(index) => Ok((index, *offset)),
                }
            }
            DumpStart::Gtids(_) if !self.has_gtids => Err(DumpRefusal::GtidsOff),
            DumpStart::Gtids(gtids) => {
                let unknown = gtids.difference(&gtids_of(&self.history));
                if unknown.runs().any(|run| run.origin.server == self.uuid()) {
                    return Err(DumpRefusal::UnknownGtids);
                }

                let index = files.rposition(|file| file.previous.is_subset(gtids));
                let index = index.filter(|_| self.purged().is_subset(gtids));
                Ok((index.ok_or(DumpRefusal::PurgedGtids)?, FIRST_EVENT))
            }
        }
    }
}

fn refuse(refusal: DumpRefusal) -> MySqlError {
    let message = String::new();
    MySqlError::Dump { refusal, message }
}

#[async_trait]
impl LogServer for Server {
    type Stream = Stream;

    fn address(&self) -> &str {
        "db:3306"
    }

    async fn read_state(&self) -> Result<LogState, MySqlError> {
        Ok(LogState {
            server: self.uuid().to_string().into(),
            files: Vec::from_iter(
                self.files
                    .iter()
                    .map(|file| (file.name.clone(), file.size())),
            ),
            has_deleted_files: false,
            has_gtids: self.has_gtids,
            executed: gtids_of(&self.history),
            purged: self.purged(),
            now: self.now,
            started: self.started,
        })
    }

    async fn read_end(&self) -> Result<(LogEnd, KnownDefinitions), MySqlError> {
        let end = LogEnd {
            file: self.newest().name.clone(),
            offset: self.newest().size(),
            gtids: gtids_of(&self.history),
            included: Vec::new(),
            ignored: Vec::new(),
        };

        let mut tables = KnownDefinitions::default();
        tables.define(&table("outbox"), &define("id"));
        Ok((end, tables))
    }

    async fn is_replica(&self) -> Result<bool, MySqlError> {
        Ok(!self.backlog.is_empty())
    }

    async fn dump(&self, request: DumpRequest) -> Result<Stream, MySqlError> {
        if let Some(successor) = self.successor.as_ref().filter(|_| request.follows) {
            return successor.dump(request).await;
        }

        let (first, offset) = self.find_start(&request.start).map_err(refuse)?;
        let mut entries = self.files[first].send(offset);
        entries.extend(
            self.files[first + 1..]
                .iter()
                .flat_map(|file| file.send(FIRST_EVENT)),
        );

        // The server withholds what it logged in the other GTID mode. If that stops delivery, the
        // operator relaxes the mode, as the error advises.
        for entry in entries.iter_mut().filter(|_| !request.follows) {
            if matches!(entry.content, Content::Gtid(gtid) if gtid.is_some() != self.has_gtids) {
                entry.content = Content::Refusal(DumpRefusal::GtidsOff);
            }
        }

        let uuid = self.uuid().to_string();
        Ok(Stream {
            uuid,
            entries,
            sent: 0,
        })
    }
}

#[async_trait]
impl LogStream for Stream {
    fn server_uuid(&self) -> &str {
        &self.uuid
    }

    async fn next(&mut self) -> Result<Option<BinlogEvent<'_>>, MySqlError> {
        let Some(entry) = self.entries.get(self.sent) else {
            return Ok(None);
        };
        self.sent += 1;

        let body = match &entry.content {
            Content::Rotate(file) => Body::Rotate {
                file: file.name(),
                offset: entry.start,
            },
            Content::Description => Body::FormatDescription,
            Content::Previous(gtids) => Body::PreviousGtids(gtids.clone()),
            Content::Gtid(gtid) => Body::Gtid {
                gtid: *gtid,
                commit_micros: None,
            },
            Content::Statement(sql) => Body::Query {
                database: "app",
                sql: sql.as_bytes(),
                sql_mode: 0,
                variables: &[],
            },
            Content::TableMap(rest) => Body::TableMap {
                table_id: 1,
                database: "app",
                table: "outbox",
                rest,
            },
            Content::Row(rest) => Body::Rows(Rows {
                kind: RowsKind::Insert,
                table_id: 1,
                rest,
            }),
            Content::Xid => Body::Xid,
            Content::Shutdown => Body::Shutdown,
            Content::Refusal(refusal) => return Err(refuse(*refusal)),
        };
        Ok(Some(BinlogEvent {
            timestamp: entry.time,
            server_id: entry.commit.map_or(0, |commit| commit.server_id),
            start: entry.start,
            end: entry.end,
            checksum: entry.commit.map_or(u32::MAX, |commit| commit.id),
            body,
        }))
    }
}
