//! An object that was fetched as a whole, so that reading its parts needs no further request.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::ready;
use ursula_cold::store::{Answer, Listed, Name, Put, Store, StoreError};

/// An object in memory that can be read like a store.
#[derive(Debug)]
pub struct BufferedObject {
    name: Name,
    body: Bytes,
}

impl BufferedObject {
    /// An object with its whole content.
    pub fn new(name: Name, body: Bytes) -> BufferedObject {
        BufferedObject { name, body }
    }
}

impl Store for BufferedObject {
    fn put<'a>(&'a self, _: &'a Name, _: Bytes) -> Answer<'a, Put> {
        Box::pin(ready(Err(StoreError::Denied("it is only read".to_owned()))))
    }

    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        let there = *name == self.name && range.start <= range.end && range.end <= self.body.len() as u64;
        let bytes = there.then(|| self.body.slice(range.start as usize..range.end as usize));
        let short = || StoreError::Damaged { name: name.clone(), reason: "it is too short".to_owned() };
        Box::pin(ready(bytes.ok_or_else(short)))
    }

    fn size<'a>(&'a self, _: &'a Name) -> Answer<'a, u64> {
        Box::pin(ready(Ok(self.body.len() as u64)))
    }

    fn delete<'a>(&'a self, _: &'a Name) -> Answer<'a, ()> {
        Box::pin(ready(Err(StoreError::Denied("it is only read".to_owned()))))
    }

    fn list<'a>(&'a self, _: &'a Name, _: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        Box::pin(ready(Ok(Vec::new())))
    }
}
