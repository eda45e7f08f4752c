//! The combinations of brokers and partitions that are measured.

use clap::ValueEnum;
use clap::builder::PossibleValue;
use serde::Serialize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Layout {
    /// A leader and a follower, with round trips of 2 ms from the relay and from the follower.
    Replicated,
    /// One broker, with a round trip of 20 ms.
    Distant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Setup {
    pub name: &'static str,
    pub layout: Layout,
    /// The number of partitions in all topics together.
    pub partitions: i32,
}

impl Setup {
    /// The set-up that README.md shows, and on which exactly-once delivery runs.
    pub const MAIN: Self = Self::new("replicated-24", Layout::Replicated, 24);
    pub const ALL: [Self; 6] = [
        Self::new("replicated-8", Layout::Replicated, 8),
        Self::MAIN,
        Self::new("replicated-96", Layout::Replicated, 96),
        Self::new("distant-8", Layout::Distant, 8),
        Self::new("distant-24", Layout::Distant, 24),
        Self::new("distant-96", Layout::Distant, 96),
    ];

    const fn new(name: &'static str, layout: Layout, partitions: i32) -> Self {
        Self {
            name,
            layout,
            partitions,
        }
    }

    pub fn describe(self) -> String {
        let brokers = match self.layout {
            Layout::Replicated => "Two replicas",
            Layout::Distant => "20 ms away",
        };
        format!("{brokers}, {} partitions", self.partitions)
    }
}

impl ValueEnum for Setup {
    fn value_variants<'a>() -> &'a [Self] {
        &Self::ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(self.name))
    }
}
