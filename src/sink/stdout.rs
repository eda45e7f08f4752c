//! A sink that prints records to standard output.

use std::io::Write;
use std::sync::Arc;

use super::{Capabilities, DeliveryReport, Endpoint, Reports, SinkDriver, SinkError, SinkProducer};
use crate::model::{Record, Sequence};

pub(crate) const CAPABILITIES: Capabilities = Capabilities::basic("standard output");

/// Human-readable lines on standard output. A printed event counts as delivered.
#[derive(Debug)]
pub(crate) struct Stdout;

impl SinkDriver for Stdout {
    fn capabilities(&self) -> &'static Capabilities {
        &CAPABILITIES
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint {
            description: CAPABILITIES.name.to_owned(),
            system: "stdout",
            ..Endpoint::default()
        }
    }

    fn signature(&self) -> String {
        "stdout".to_owned()
    }

    fn open(&self, reports: Arc<Reports>) -> Result<Box<dyn SinkProducer>, SinkError> {
        Ok(Box::new(StdoutSink::new(reports)))
    }
}

/// A producer that prints each record as one line and acknowledges it once it is written.
pub struct StdoutSink {
    reports: Arc<Reports>,
    line: Vec<u8>,
}

impl StdoutSink {
    pub(crate) fn new(reports: Arc<Reports>) -> Self {
        Self {
            reports,
            line: Vec::new(),
        }
    }
}

impl SinkProducer for StdoutSink {
    fn enqueue(&mut self, sequence: Sequence, record: &Record<'_>) -> Result<(), SinkError> {
        self.line.clear();
        write_record(record, &mut self.line);
        let mut stdout = std::io::stdout().lock();
        stdout.write_all(&self.line)?;
        stdout.flush()?;
        self.reports.put(DeliveryReport::delivered(sequence));
        Ok(())
    }
}

/// Formats a record as `topic  key=…  headers=[name:value, …]  value=…`. Control characters are
/// escaped so that the record stays on one line.
fn write_record(record: &Record<'_>, line: &mut Vec<u8>) {
    line.extend_from_slice(record.topic.as_bytes());
    line.extend_from_slice(b"  key=");
    write_bytes(record.key, line);
    line.extend_from_slice(b"  headers=[");
    for (index, header) in record.headers.iter().enumerate() {
        if index > 0 {
            line.extend_from_slice(b", ");
        }
        write_bytes(Some(header.name.as_bytes()), line);
        line.push(b':');
        write_bytes(header.value, line);
    }
    line.extend_from_slice(b"]  value=");
    write_bytes(record.value, line);
    line.push(b'\n');
}

fn write_bytes(bytes: Option<&[u8]>, line: &mut Vec<u8>) {
    let Some(bytes) = bytes else {
        line.extend_from_slice(b"(null)");
        return;
    };
    for character in String::from_utf8_lossy(bytes).chars() {
        if character.is_control() {
            line.extend(character.escape_default().map(|c| c as u8));
        } else {
            line.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Header;

    #[test]
    fn record_is_printed_on_one_line() {
        let record = Record {
            topic: "claims.claim.events",
            key: Some(b"CLM-1"),
            value: Some("{\"by\":\n\"Zoë\"}".as_bytes()),
            headers: &[
                Header {
                    name: "id",
                    value: Some(b"1"),
                },
                Header {
                    name: "tenant",
                    value: None,
                },
            ],
            ..Record::EMPTY
        };
        let mut line = Vec::new();
        write_record(&record, &mut line);
        assert_eq!(
            String::from_utf8(line).unwrap(),
            "claims.claim.events  key=CLM-1  headers=[id:1, tenant:(null)]  value={\"by\":\\n\"Zoë\"}\n"
        );
    }
}
