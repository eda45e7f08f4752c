//! Tells a damaged binlog file from an event that was damaged on its way.

use futures_util::future::BoxFuture;

use super::interface::LogStream;
use crate::source::mysql::binlog::stream::{DumpRequest, DumpStart};
use crate::source::mysql::error::MySqlError;

/// Returns whether an error comes from the log itself. A damaged event must fail again on a new
/// stream, which `open` supplies.
pub(in crate::source::mysql::binlog) async fn is_lasting<'o, S: LogStream>(
    error: &MySqlError,
    open: impl FnOnce(DumpRequest) -> BoxFuture<'o, Result<S, MySqlError>>,
) -> bool {
    let MySqlError::Event { file, offset, .. } = error else {
        return true;
    };

    let request = DumpRequest {
        start: DumpStart::File {
            name: file.clone(),
            offset: *offset,
        },
        server_id: 0,
        follows: false,
    };
    let mut stream = match open(request).await {
        Ok(stream) => stream,
        Err(error) => return error.is_damage(),
    };

    loop {
        match stream.next().await {
            // The stream's header and all events of a compressed transaction have this offset too.
            Ok(Some(event)) if event.start == *offset => {}
            Ok(_) => return false,
            Err(error) => return error.is_damage(),
        }
    }
}
