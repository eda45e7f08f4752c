//! The reasons for which a transform cannot process a record.

use std::sync::Arc;

use crate::model::MatchError;

/// A record that does not fit a transform. Only names from the transform's options appear in it,
/// because those of an expanded payload are part of the event.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReshapeError {
    #[error(
        "the record's value is null; give the transform a negated RecordIsTombstone predicate, or drop such \
         records before it"
    )]
    NullValue,
    #[error("the record has no key; set one before this transform")]
    NullKey,
    #[error("the record's {0} is not a struct; check the order of the transforms")]
    NotStruct(&'static str),
    #[error("the record's {0} has already been converted to bytes; remove the transform")]
    Converted(&'static str),
    #[error(
        "the record has no field \"{0}\"; correct the name, or restrict the transform with a predicate"
    )]
    MissingField(Arc<str>),
    #[error("the result would have two fields named \"{0}\"; choose another name")]
    DuplicateField(Arc<str>),
    #[error("the value for the topic is not a string; select a field that contains text")]
    TopicType,
    #[error(
        "the value for the topic is missing, null or empty; to keep the record's topic, set the transform's \
         skip.missing.or.null=true"
    )]
    NoTopic,
    #[error(
        "the field \"{0}\" is not a single value, so its hash is not known; select a field such as a text or a \
         number"
    )]
    Unhashable(Arc<str>),
    #[error(transparent)]
    Match(#[from] MatchError),
}
