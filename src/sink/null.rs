//! A sink that acknowledges and discards records, for benchmarking the rest of the pipeline.

use std::sync::Arc;

use super::{Capabilities, DeliveryReport, Endpoint, Reports, SinkDriver, SinkError, SinkProducer};
use crate::model::{Record, Sequence};

pub(crate) const CAPABILITIES: Capabilities = Capabilities::basic("the null sink");

#[derive(Debug)]
pub(crate) struct Null;

impl SinkDriver for Null {
    fn capabilities(&self) -> &'static Capabilities {
        &CAPABILITIES
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint {
            description: format!("{} (outboxd.sink.type=null)", CAPABILITIES.name),
            system: "null",
            ..Endpoint::default()
        }
    }

    fn signature(&self) -> String {
        "null".to_owned()
    }

    fn open(&self, reports: Arc<Reports>) -> Result<Box<dyn SinkProducer>, SinkError> {
        Ok(Box::new(NullProducer(reports)))
    }
}

struct NullProducer(Arc<Reports>);

impl SinkProducer for NullProducer {
    fn enqueue(&mut self, sequence: Sequence, _: &Record<'_>) -> Result<(), SinkError> {
        self.0.put(DeliveryReport::delivered(sequence));
        Ok(())
    }
}
