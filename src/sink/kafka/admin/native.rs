//! librdkafka's admin requests. This is the only module with `unsafe` code.
//!
//! rdkafka's `AdminClient` never serves the token callback, drops the brokers' error messages, and
//! lacks DescribeTopics. These functions send the requests on an ordinary client instead.
//!
//! They rely on three rules of rdkafka.h:
//! - A request copies its arguments, and a constructor or setter copies its strings.
//! - Everything in a response belongs to its event. It is copied before the event is destroyed.
//! - Queues, options and events must not outlive their client, which [`Request`] borrows.
//!
//! The bindings declare error codes as a Rust enum, so they assume that a broker sends none that
//! librdkafka lacks. rdkafka assumes the same in every call.
//!
//! No pointer leaves this module.

#![allow(unsafe_code)]
#![warn(clippy::undocumented_unsafe_blocks)]

pub(super) mod reading;

use std::collections::BTreeMap;
use std::ffi::{CStr, CString, c_char, c_int};
use std::ptr::null_mut;
use std::time::Duration;

use rdkafka::bindings::{self as c, rd_kafka_AclOperation_t::*};
use rdkafka::client::NativeClient;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::types::{RDKafkaAdminOp, RDKafkaResourceType};

use crate::sink::kafka::creation::TopicSettings;

const POLL_MILLIS: c_int = 100;

/// The error of a request, or of one topic in it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub(in crate::sink::kafka) struct AdminError {
    pub(in crate::sink::kafka) code: RDKafkaErrorCode,
    pub(in crate::sink::kafka) reason: String,
}

impl From<RDKafkaErrorCode> for AdminError {
    fn from(code: RDKafkaErrorCode) -> Self {
        let reason = code.to_string();
        Self { code, reason }
    }
}

type Result<T> = std::result::Result<T, AdminError>;

/// The settings of a topic or a broker. It is empty if the brokers withhold them.
pub(in crate::sink::kafka) type ResourceSettings = BTreeMap<String, String>;

/// What a client may do with a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::sink::kafka) enum TopicAccess {
    Missing,
    /// The client may not even know whether the topic exists.
    Denied,
    /// The brokers do not tell, as before Kafka 2.3.
    Unknown,
    Allowed {
        read: bool,
        write: bool,
        describe_configs: bool,
    },
}

impl TopicAccess {
    fn new(operations: &[c::rd_kafka_AclOperation_t]) -> Self {
        // The topic has just been described, so a list without that is not filled in.
        if !operations.contains(&RD_KAFKA_ACL_OPERATION_DESCRIBE) {
            return Self::Unknown;
        }
        Self::Allowed {
            read: operations.contains(&RD_KAFKA_ACL_OPERATION_READ),
            write: operations.contains(&RD_KAFKA_ACL_OPERATION_WRITE),
            describe_configs: operations.contains(&RD_KAFKA_ACL_OPERATION_DESCRIBE_CONFIGS),
        }
    }
}

/// An object of librdkafka's that is destroyed when dropped. The pointer is not null.
struct Owned<T>(*mut T, unsafe extern "C" fn(*mut T));

impl<T> Owned<T> {
    /// # Safety
    /// `object` is null, or has no other owner and is freed by `destroy`.
    unsafe fn new(object: *mut T, destroy: unsafe extern "C" fn(*mut T)) -> Result<Self> {
        if object.is_null() {
            return Err(RDKafkaErrorCode::InvalidArgument.into());
        }
        Ok(Self(object, destroy))
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: that is the condition of `new`.
        unsafe { (self.1)(self.0) }
    }
}

/// One blocking request. It has its own queue, so the only event that it can receive is its response.
pub(super) struct Request<'c> {
    client: &'c NativeClient,
    should_give_up: &'c dyn Fn() -> bool,
    options: Owned<c::rd_kafka_AdminOptions_t>,
    queue: Owned<c::rd_kafka_queue_t>,
}

impl<'c> Request<'c> {
    pub(super) fn new(
        client: &'c NativeClient,
        timeout: Duration,
        should_give_up: &'c dyn Fn() -> bool,
    ) -> Result<Self> {
        let millis = c_int::try_from(timeout.as_millis()).unwrap_or(c_int::MAX);

        // SAFETY: the client is alive, both objects are new, and an empty buffer is not written to.
        unsafe {
            let options =
                c::rd_kafka_AdminOptions_new(client.ptr(), RDKafkaAdminOp::RD_KAFKA_ADMIN_OP_ANY);
            let options = Owned::new(options, c::rd_kafka_AdminOptions_destroy)?;
            // A value above an hour leaves the default in place.
            c::rd_kafka_AdminOptions_set_request_timeout(options.0, millis, null_mut(), 0);

            let queue = c::rd_kafka_queue_new(client.ptr());
            let queue = Owned::new(queue, c::rd_kafka_queue_destroy)?;
            Ok(Self {
                client,
                should_give_up,
                options,
                queue,
            })
        }
    }

    /// Creates a topic, or only has the brokers test that. Returns their refusal, if any.
    pub(super) fn create_topic(
        self,
        name: &str,
        settings: &TopicSettings,
        is_dry_run: bool,
    ) -> Result<Option<AdminError>> {
        let name = to_c(name)?;
        let TopicSettings {
            partitions,
            replication_factor,
            config,
        } = settings;

        // SAFETY: each argument outlives its call, and the array has the one element stated.
        unsafe {
            let topic = c::rd_kafka_NewTopic_new(
                name.as_ptr(),
                *partitions,
                *replication_factor,
                null_mut(),
                0,
            );
            let topic = Owned::new(topic, c::rd_kafka_NewTopic_destroy)?;
            for (key, value) in config {
                let (key, value) = (to_c(key)?, to_c(value)?);
                check(
                    c::rd_kafka_NewTopic_set_config(topic.0, key.as_ptr(), value.as_ptr()),
                    None,
                )?;
            }

            let options = self.options.0;
            check(
                c::rd_kafka_AdminOptions_set_validate_only(
                    options,
                    is_dry_run.into(),
                    null_mut(),
                    0,
                ),
                None,
            )?;
            let mut topics = [topic.0];
            c::rd_kafka_CreateTopics(
                self.client.ptr(),
                topics.as_mut_ptr(),
                1,
                options,
                self.queue.0,
            );
        }

        let event = self.wait()?;
        // SAFETY: the event is a CreateTopics result, and outlives this block.
        unsafe {
            let result = list(event.0, c::rd_kafka_CreateTopics_result_topics).pop();
            let result = result.ok_or(RDKafkaErrorCode::BadMessage)?;
            let reason = from_c(c::rd_kafka_topic_result_error_string(result));
            Ok(check(c::rd_kafka_topic_result_error(result), reason).err())
        }
    }

    /// Returns the settings of each named topic, or of one broker.
    pub(super) fn describe_configs(
        self,
        kind: RDKafkaResourceType,
        names: &[String],
    ) -> Result<BTreeMap<String, ResourceSettings>> {
        // SAFETY: `resources` owns what the array points to until after the request.
        unsafe {
            let mut resources = Vec::new();
            for name in names {
                let name = to_c(name)?;
                let resource = c::rd_kafka_ConfigResource_new(kind, name.as_ptr());
                resources.push(Owned::new(resource, c::rd_kafka_ConfigResource_destroy)?);
            }
            let mut array = Vec::from_iter(resources.iter().map(|resource| resource.0));
            c::rd_kafka_DescribeConfigs(
                self.client.ptr(),
                array.as_mut_ptr(),
                array.len(),
                self.options.0,
                self.queue.0,
            );
        }

        let event = self.wait()?;
        let mut described = BTreeMap::new();
        // SAFETY: the event is a DescribeConfigs result, and outlives this block.
        unsafe {
            for resource in list(event.0, c::rd_kafka_DescribeConfigs_result_resources) {
                let mut settings = ResourceSettings::new();
                for entry in list(resource, c::rd_kafka_ConfigResource_configs) {
                    let key = from_c(c::rd_kafka_ConfigEntry_name(entry));
                    settings.extend(key.zip(from_c(c::rd_kafka_ConfigEntry_value(entry))));
                }
                let name = from_c(c::rd_kafka_ConfigResource_name(resource));
                described.insert(name.unwrap_or_default(), settings);
            }
        }
        Ok(described)
    }

    /// Returns what the client may do with each topic. It creates none.
    pub(super) fn describe_topics(self, names: &[String]) -> Result<BTreeMap<String, TopicAccess>> {
        let names: Vec<CString> = names.iter().map(|name| to_c(name)).collect::<Result<_>>()?;
        let mut array = Vec::from_iter(names.iter().map(|name| name.as_ptr()));

        // SAFETY: `names` owns what the array points to. The setter's error, if any, is ours to free.
        unsafe {
            let topics =
                c::rd_kafka_TopicCollection_of_topic_names(array.as_mut_ptr(), array.len());
            let topics = Owned::new(topics, c::rd_kafka_TopicCollection_destroy)?;
            let error =
                c::rd_kafka_AdminOptions_set_include_authorized_operations(self.options.0, 1);
            drop(Owned::new(error, c::rd_kafka_error_destroy));
            c::rd_kafka_DescribeTopics(self.client.ptr(), topics.0, self.options.0, self.queue.0);
        }

        let event = self.wait()?;
        let mut described = BTreeMap::new();
        // SAFETY: the event is a DescribeTopics result, and outlives this block. A topic's operations
        // are null or have `count` elements, and the code of a null error is `NoError`.
        unsafe {
            for topic in list(event.0, c::rd_kafka_DescribeTopics_result_topics) {
                let mut count = 0;
                let operations =
                    c::rd_kafka_TopicDescription_authorized_operations(topic, &mut count);
                let code = c::rd_kafka_error_code(c::rd_kafka_TopicDescription_error(topic));

                let access = match RDKafkaErrorCode::from(code) {
                    RDKafkaErrorCode::UnknownTopicOrPartition => TopicAccess::Missing,
                    RDKafkaErrorCode::TopicAuthorizationFailed => TopicAccess::Denied,
                    RDKafkaErrorCode::NoError if !operations.is_null() && count > 0 => {
                        TopicAccess::new(std::slice::from_raw_parts(operations, count))
                    }
                    _ => TopicAccess::Unknown,
                };
                let name = from_c(c::rd_kafka_TopicDescription_name(topic));
                described.insert(name.unwrap_or_default(), access);
            }
        }
        Ok(described)
    }

    /// Waits for a successful response. librdkafka reports a timeout as a response too.
    fn wait(&self) -> Result<Owned<c::rd_kafka_event_t>> {
        while !(self.should_give_up)() {
            // SAFETY: the queue is alive, and a polled event belongs to the caller.
            unsafe {
                let event = c::rd_kafka_queue_poll(self.queue.0, POLL_MILLIS);
                if let Ok(event) = Owned::new(event, c::rd_kafka_event_destroy) {
                    let reason = from_c(c::rd_kafka_event_error_string(event.0));
                    return check(c::rd_kafka_event_error(event.0), reason).map(|()| event);
                }
            }
        }
        Err(RDKafkaErrorCode::OperationTimedOut.into())
    }
}

fn check(code: c::rd_kafka_resp_err_t, reason: Option<String>) -> Result<()> {
    match (RDKafkaErrorCode::from(code), reason) {
        (RDKafkaErrorCode::NoError, _) => Ok(()),
        (code, None) => Err(code.into()),
        (code, Some(reason)) => {
            let reason = reason.trim_end_matches('.').to_owned();
            Err(AdminError { code, reason })
        }
    }
}

fn to_c(text: &str) -> Result<CString> {
    CString::new(text).map_err(|_| RDKafkaErrorCode::InvalidArgument.into())
}

/// # Safety
/// `text` is null or a C string.
unsafe fn from_c(text: *const c_char) -> Option<String> {
    // SAFETY: it is not null, so it is a C string.
    let text = (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) })?;
    Some(text.to_string_lossy().into_owned())
}

/// Returns an object's children. Those that a broker has left out of its response are null.
///
/// # Safety
/// `parent` is valid for `get`, which returns null, or an array and its length.
unsafe fn list<P, T>(
    parent: *const P,
    get: unsafe extern "C" fn(*const P, *mut usize) -> *mut *const T,
) -> Vec<*const T> {
    let mut count = 0;
    // SAFETY: that is the caller's condition.
    let children = unsafe {
        let array = get(parent, &mut count);
        if array.is_null() {
            return Vec::new();
        }
        std::slice::from_raw_parts(array, count)
    };
    children
        .iter()
        .copied()
        .filter(|child| !child.is_null())
        .collect()
}
