//! Deterministic mutation of corpus inputs.

use std::ops::Range;

/// Longer inputs are truncated, because they are slow and rarely reach new code.
const MAX_BYTES: usize = 4096;
/// Bytes that parsers often branch on: numeric boundaries and syntax characters.
const INTERESTING_BYTES: &[u8] = b"\0\x01\x02\x7f\x80\xff\n\r\t \\\"#!=:,.$^*+?|()[]{}-&<>09azQEux";

/// A generator of mutated inputs.
pub struct Mutator {
    random: fastrand::Rng,
    seeds: Vec<Vec<u8>>,
}

impl Mutator {
    pub fn new(seeds: Vec<Vec<u8>>) -> Self {
        Self {
            random: fastrand::Rng::with_seed(0),
            seeds,
        }
    }

    /// Returns a random seed input with a few mutations.
    pub fn next_input(&mut self) -> Vec<u8> {
        let mut input = self.random_seed();
        for _ in 0..self.random.u8(1..6) {
            self.mutate(&mut input);
        }
        input.truncate(MAX_BYTES);
        input
    }

    fn random_seed(&mut self) -> Vec<u8> {
        self.random.choice(&self.seeds).unwrap().clone()
    }

    fn mutate(&mut self, input: &mut Vec<u8>) {
        let at = self.random.usize(..=input.len());
        match (self.random.u8(..6), input.get_mut(at)) {
            (0, Some(byte)) => *byte ^= 1 << self.random.u8(..8),
            (1, Some(byte)) => *byte = *self.random.choice(INTERESTING_BYTES).unwrap(),
            (2, Some(byte)) => {
                let delta = self.random.u8(1..4);
                *byte = if self.random.bool() {
                    byte.wrapping_add(delta)
                } else {
                    byte.wrapping_sub(delta)
                };
            }
            (3, _) => input.insert(at, *self.random.choice(INTERESTING_BYTES).unwrap()),
            (4, _) => {
                let part = self.random_range(input.len());
                input.drain(part);
            }
            // Splice in part of a random seed input, possibly the same one.
            _ => {
                let other = self.random_seed();
                let part = self.random_range(other.len());
                let replaced = at..self.random.usize(at..=input.len());
                input.splice(replaced, other[part].iter().copied());
            }
        }
    }

    fn random_range(&mut self, length: usize) -> Range<usize> {
        let start = self.random.usize(..=length);
        start..self.random.usize(start..=length)
    }
}
