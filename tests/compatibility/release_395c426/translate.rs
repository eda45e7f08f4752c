//! What 395c426 added to `outboxd::translate`. Never edit this file.

use outboxd::translate;
use outboxd::translate::RecordError;

same_type!(RecordError, translate::NoRecord);
