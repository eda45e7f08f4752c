//! Typed access to the options of one transform.

use std::sync::Arc;

use crate::config::reader::ConfigReader;
use crate::router::reshape::NullFields;

pub(super) const REPLACE_NULLS: &str = "replace.null.with.default";

/// The options below `transforms.ALIAS.`. A method that takes `&mut self` returns `None` only after
/// a problem was reported.
pub(super) struct TransformOptions<'r, 'a> {
    pub(super) reader: &'r mut ConfigReader<'a>,
    alias: &'r str,
}

impl<'r, 'a> TransformOptions<'r, 'a> {
    pub(super) fn new(reader: &'r mut ConfigReader<'a>, alias: &'r str) -> Self {
        Self { reader, alias }
    }

    pub(super) fn key(&self, name: &str) -> String {
        format!("transforms.{}.{name}", self.alias)
    }

    /// Returns the value, which may be empty.
    pub(super) fn value(&self, name: &str) -> Option<&'a str> {
        self.reader.configured_value(&self.key(name))
    }

    /// Returns the value, unless it is empty.
    pub(super) fn text(&self, name: &str) -> Option<&'a str> {
        self.value(name).filter(|text| !text.is_empty())
    }

    pub(super) fn required(&mut self, name: &str, remedy: &str) -> Option<&'a str> {
        let key = self.key(name);
        self.reader.required(&key, remedy)
    }

    pub(super) fn list(&self, name: &str) -> Vec<Arc<str>> {
        let items = self.text(name).into_iter().flat_map(|text| text.split(','));
        let items = items.map(str::trim).filter(|item| !item.is_empty());
        items.map(Arc::from).collect()
    }

    pub(super) fn required_list(&mut self, name: &str) -> Option<Vec<Arc<str>>> {
        let remedy = "specify names, separated by commas";
        self.required(name, remedy)?;
        let items = Some(self.list(name)).filter(|items| !items.is_empty());
        items.or_else(|| self.reject(name, remedy))
    }

    pub(super) fn choice<T: Copy>(
        &mut self,
        name: &str,
        default: T,
        choices: &[(&str, T)],
    ) -> Option<T> {
        if self.text(name).is_none() {
            return Some(default);
        }

        let key = self.key(name);
        let choices = Vec::from_iter(choices.iter().map(|&(text, value)| (text, Ok(value))));
        self.reader.choice(&key, &choices)
    }

    pub(super) fn flag(&mut self, name: &str, default: bool) -> Option<bool> {
        self.choice(name, default, &[("true", true), ("false", false)])
    }

    pub(super) fn nulls(&mut self) -> Option<NullFields> {
        let choices = [("true", NullFields::Default), ("false", NullFields::Null)];
        self.choice(REPLACE_NULLS, NullFields::Default, &choices)
    }

    /// Reports a problem with an option.
    pub(super) fn refuse<T>(&mut self, name: &str, message: &str, remedy: &str) -> Option<T> {
        let key = self.key(name);
        self.reader.problem(&key, message, remedy);
        None
    }

    /// Reports that an option's value is malformed.
    pub(super) fn reject<T>(&mut self, name: &str, remedy: &str) -> Option<T> {
        let value = self.reader.display_value(&self.key(name));
        self.refuse(name, &format!("{value} is not a valid value"), remedy)
    }

    /// Returns the options that are set, with their values. A digest of this text is stored, so the
    /// order of `names` must not change.
    pub(super) fn signature(&self, names: &[&str]) -> String {
        let describe = |name: &&str| Some(format!(" {name}={}", self.value(name)?));
        names.iter().filter_map(describe).collect()
    }
}
