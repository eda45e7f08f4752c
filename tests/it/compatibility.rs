//! Tests that the data which earlier releases have stored still opens, and that a rolling upgrade works.

mod previous_release;
mod stored_formats;
mod stored_positions;
