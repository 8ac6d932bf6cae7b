//! Walks over the streams of a bucket in the order of their stored names, wherever they are.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use ursula_common::name::{FIRST_NAME, soft_deleted_prefix};
use ursula_common::selection::Part;
use ursula_common::{BucketName, Millis, StreamKey, StreamName};

use super::Streams;
use crate::stream::Stream;
use crate::{entries, snapshot};

/// A stream, and its stored name.
pub(crate) type Named<'a> = (StreamName, Cow<'a, Stream>);

/// Streams in order.
pub(crate) type Walk<'a> = Box<dyn Iterator<Item = Named<'a>> + 'a>;

/// Names in order, also some that have no stream any more. Each step takes little work, so a page can end in time.
pub(crate) type Steps<'a> = Box<dyn Iterator<Item = (StreamName, Option<Cow<'a, Stream>>)> + 'a>;

impl Streams {
    /// The streams of all kinds, from a stored name on.
    pub(crate) fn all<'a>(&'a self, bucket: &BucketName, from: Bound<&str>) -> Walk<'a> {
        present(self.range(bucket, "", from, Millis(0)))
    }

    /// The streams of a part from a name on, except kept ones. Callers choose the [kinds](StreamName::kind), because those that they
    /// pass over count as work, too.
    pub(crate) fn walk<'a>(&'a self, bucket: &BucketName, part: &Part, from: Bound<&str>) -> Steps<'a> {
        self.walk_since(bucket, part, from, Millis(0))
    }

    /// The same, but it may leave out streams that were neither touched nor appended to since a time.
    pub(crate) fn walk_since<'a>(
        &'a self,
        bucket: &BucketName,
        part: &Part,
        from: Bound<&str>,
        since: Millis,
    ) -> Steps<'a> {
        let from = later(FIRST_NAME, from);
        if !part.is_name {
            return self.range(bucket, &part.text, from, since);
        }
        let name = StreamName::parse_any(&part.text).ok().filter(|_| later(&part.text, from) == Included(&part.text));
        Box::new(name.map(|name| self.named(bucket, name)).into_iter())
    }

    /// The soft-deleted streams whose names were in a part, from a stored name on. `since` is as in
    /// [`Streams::walk_since`].
    pub(crate) fn walk_soft_deleted<'a>(
        &'a self,
        bucket: &BucketName,
        part: &Part,
        from: Bound<&str>,
        since: Millis,
    ) -> Steps<'a> {
        self.range(bucket, &soft_deleted_prefix(&part.text, part.is_name), from, since)
    }

    /// The companions of the streams that have or had a name.
    pub(crate) fn companions<'a>(&'a self, owner: &StreamKey) -> Walk<'a> {
        let (bucket, prefix) = (&owner.bucket, format!("{}//", owner.name.owner()));
        match self.reader.tables().is_some_and(|tables| tables.may_have(&entries::name_key(bucket, &prefix))) {
            true => present(self.range(bucket, &prefix, Unbounded, Millis(0))),
            false => present(self.changed_in(bucket, &prefix, Unbounded)),
        }
    }

    /// The stream of a name, with that name.
    pub(crate) fn named(&self, bucket: &BucketName, name: StreamName) -> (StreamName, Option<Cow<'_, Stream>>) {
        let key = StreamKey { bucket: bucket.clone(), name };
        self.reader.touched.add_entry();
        let stream = self.get(&key);
        (key.name, stream)
    }

    /// The changed names with a prefix, from a name on.
    pub(crate) fn changed_in<'a>(&'a self, bucket: &BucketName, prefix: &str, from: Bound<&str>) -> Steps<'a> {
        let changed = self.changed.buckets.get(bucket).map(|names| names.iter_from(later(prefix, from)));
        let prefix = prefix.to_owned();
        let changed = changed.into_iter().flatten().take_while(move |(name, _)| name.as_str().starts_with(&prefix));
        let changed = changed.inspect(|_| self.reader.touched.add_entry());
        Box::new(changed.map(|(name, slot)| (name.clone(), slot.as_deref().map(Cow::Borrowed))))
    }

    fn range<'a>(&'a self, bucket: &BucketName, prefix: &str, from: Bound<&str>, since: Millis) -> Steps<'a> {
        let start = match from {
            Included(name) => entries::name_key(bucket, name),
            Excluded(name) => [entries::name_key(bucket, name), vec![0]].concat(),
            Unbounded => Vec::new(),
        };
        let mut name = prefix.as_bytes().to_vec();
        let prefix_bytes = name.len();
        let decode = move |rest: &[u8], record: Option<&[u8]>| {
            name.splice(prefix_bytes.., rest.iter().copied());
            let stream = match record {
                Some(record) => Some(Cow::Owned(snapshot::decode_stream(record)?)),
                None => None,
            };
            Some((entries::decode_name(&name)?, stream))
        };
        let stored = self.reader.scan(&entries::name_key(bucket, prefix), &start, since, decode);
        let steps = merged(self.changed_in(bucket, prefix, from), stored);
        Box::new(steps.inspect(|(name, stream)| {
            if stream.is_some() {
                self.reader.touched.add_record(name);
            }
        }))
    }
}

/// Merges entries that are in the order of their keys. Of two with the same key, that of `first` counts.
pub(crate) fn merged<K: Ord, V>(
    first: impl Iterator<Item = (K, V)>,
    second: impl Iterator<Item = (K, V)>,
) -> impl Iterator<Item = (K, V)> {
    let (mut first, mut second) = (first.peekable(), second.peekable());
    std::iter::from_fn(move || match first.peek().zip(second.peek()).map(|((one, _), (other, _))| one.cmp(other)) {
        Some(Ordering::Greater) => second.next(),
        Some(Ordering::Equal) => second.next().and(first.next()),
        Some(Ordering::Less) | None => first.next().or_else(|| second.next()),
    })
}

/// Leaves out the names without a stream.
pub(crate) fn present(steps: Steps<'_>) -> Walk<'_> {
    Box::new(steps.filter_map(|(name, stream)| Some((name, stream?))))
}

/// `first`, or `from` if that is later.
pub(crate) fn later<'a>(first: &'a str, from: Bound<&'a str>) -> Bound<&'a str> {
    if matches!(from, Included(name) | Excluded(name) if name >= first) { from } else { Included(first) }
}
