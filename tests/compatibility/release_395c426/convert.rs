//! What 395c426 added to `outboxd::convert`. Never edit this file.

use outboxd::convert;
use outboxd::convert::{Column, Converter, ExpansionError, Schema};

implements!(Column: PartialEq);

function!(Converter::needs_column_metadata(this: &Converter) -> bool);

same_type!(ExpansionError, convert::WhyNot);

function!(Schema::with_doc(this: Schema, doc: &'static str) -> Schema);
