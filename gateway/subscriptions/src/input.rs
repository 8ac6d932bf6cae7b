//! Parses the bodies of requests. Short items of lists take many times their text in memory, so lists have a limit.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::error::{SubscriptionError, invalid};
use crate::limits::LINKS_MAX;

/// Twice what a subscription can have: a request slightly above that limit gets the error that names it.
const ITEMS_MAX: usize = 2 * LINKS_MAX;

/// Parses a JSON body.
pub(crate) fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, SubscriptionError> {
    // The library would also take a list of the values.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(invalid("the body must be a JSON object"));
    }
    serde_json::from_slice(body).map_err(|error| invalid(format!("the body is not what this request needs: {error}")))
}

/// A list of at most [`ITEMS_MAX`] items.
pub(crate) struct List<T>(pub(crate) Vec<T>);

/// Deserializes a [`List`] into a plain field.
pub(crate) fn items<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    List::deserialize(from).map(|list| list.0)
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<List<T>, D::Error> {
        from.deserialize_seq(ListVisitor(PhantomData))
    }
}

struct ListVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = List<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<List<T>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = from.next_element()? {
            if items.len() == ITEMS_MAX {
                return Err(A::Error::custom(format!("a list has more than {ITEMS_MAX} items")));
            }
            items.push(item);
        }
        Ok(List(items))
    }
}
