//! Tests of gap detection.
