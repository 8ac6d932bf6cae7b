//! The entries that tables have for a stream: its record, and one for each order in which it is found. All follow from the record, so no
//! command maintains them. Persisted: `docs/formats/tables.md` describes the bytes.

use bytes::BufMut;
use prost::Message;
use ursula_common::{BucketName, Millis, Offset, Stamp, StreamId, StreamKey, StreamName};
use xxhash_rust::xxh3::xxh3_64;

use crate::by_id::StreamBounds;
use crate::snapshot;
use crate::stream::{ForkId, Presence, Stream};

/// The first byte of each key.
pub(crate) const DEADLINE: u8 = b'd';
pub(crate) const ID: u8 = b'i';
const NAME: u8 = b'n';
pub(crate) const TICKET: u8 = b'q';
const SOURCE: u8 = b's';
const TERM: u8 = b't';
pub(crate) const TIMER: u8 = b'w';

/// Folders of a name that are terms, from the outermost.
const FOLDERS_MAX: usize = 4;
/// A stream with more terms in its attributes has [`Term::ManyAttributes`] instead.
pub(crate) const ATTRIBUTE_TERMS_MAX: usize = if cfg!(test) { 3 } else { 32 };
/// A stream of this size has [`Term::Large`].
pub(crate) const LARGE_BYTES: u64 = if cfg!(test) { 8 } else { 64 << 10 };

/// A key and its value.
pub(crate) type Entry = (Vec<u8>, Vec<u8>);

/// A property by which streams of clients are found, in the order of their last appends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Term<'a> {
    /// The name begins with this result of [`folder_of`].
    Folder(&'a str),
    /// See [`Attributes::terms`](ursula_common::Attributes::terms).
    Attribute(u64),
    ManyAttributes,
    Fork,
    /// See [`Stream::is_large`]. This and the next are in the order of names.
    Large,
    Open,
}

impl Term<'_> {
    pub(crate) fn hash(self) -> u64 {
        match self {
            Term::Folder(folder) => xxh3_64(folder.as_bytes()),
            Term::Attribute(hash) => hash,
            Term::ManyAttributes => 1,
            Term::Fork => 2,
            Term::Large => 3,
            Term::Open => 4,
        }
    }
}

/// Adds the entries of a stream.
pub(crate) fn add(entries: &mut Vec<Entry>, key: &StreamKey, stream: &Stream) {
    let name = || named(&[], &key.bucket, key.name.as_str());
    entries.push((name_key(&key.bucket, key.name.as_str()), snapshot::encode_stream(stream)));
    entries.push((number_key(ID, stream.id.0), encode_bounds(stream.bounds())));
    if let Some(deadline) = stream.deadline_entry() {
        entries.push((deadline_key(DEADLINE, deadline), name()));
    }
    if let Some(deadline) = stream.timer_entry() {
        entries.push((deadline_key(TIMER, deadline), name()));
    }
    entries.extend(stream.ticket().map(|ticket| (number_key(TICKET, ticket), name())));
    if key.name.is_soft_deleted() {
        entries.extend(stream.forks().map(|fork| (source_key(fork), name())));
    }
    if !key.name.kind().is_visible() {
        return;
    }
    let mut post = |term| {
        let stamp = if matches!(term, Term::Large | Term::Open) { Stamp(0) } else { stream.appended };
        entries.push((posting(&term_prefix(&key.bucket, term), stamp, key.name.as_str()), Vec::new()));
    };
    attribute_terms(stream).into_iter().for_each(&mut post);
    if stream.presence != Presence::Live {
        return;
    }

    folders(key.name.as_str()).map(Term::Folder).for_each(&mut post);
    let others = [
        (Term::Fork, stream.fork().is_some()),
        (Term::Large, stream.is_large(LARGE_BYTES)),
        (Term::Open, !stream.closed),
    ];
    others.into_iter().filter(|(_, has)| *has).for_each(|(term, _)| post(term));
}

/// The terms for the attributes of a stream.
pub(crate) fn attribute_terms(stream: &Stream) -> Vec<Term<'static>> {
    let Some(attributes) = stream.attributes() else { return Vec::new() };
    match attributes.terms(ATTRIBUTE_TERMS_MAX) {
        Some(terms) => terms.into_iter().map(Term::Attribute).collect(),
        None => vec![Term::ManyAttributes],
    }
}

/// `kind` is [`DEADLINE`] or [`TIMER`].
pub(crate) fn deadline_key(kind: u8, (at, id): (Millis, StreamId)) -> Vec<u8> {
    [number_key(kind, at.0), id.0.to_be_bytes().to_vec()].concat()
}

/// The part of a key that filters of tables have; `None` for keys that they leave out. The companions of a name share theirs.
pub fn filter_key(key: &[u8]) -> Option<&[u8]> {
    let end = || key.windows(2).position(|pair| pair == b"//").map_or(key.len(), |at| at + 2);
    (key.first() == Some(&NAME)).then(|| &key[..end()])
}

/// The key of the record of a stream, or the beginning of such keys.
pub(crate) fn name_key(bucket: &BucketName, name: &str) -> Vec<u8> {
    named(&[NAME], bucket, name)
}

pub(crate) fn number_key(kind: u8, number: u64) -> Vec<u8> {
    [&[kind][..], &number.to_be_bytes()].concat()
}

/// The key under which the soft-deleted source of a fork is named.
pub(crate) fn source_key((key, id): &ForkId) -> Vec<u8> {
    named(&number_key(SOURCE, id.0), &key.bucket, key.name.as_str())
}

/// The beginning of the keys of a term. Terms may collide, so readers check the records.
pub(crate) fn term_prefix(bucket: &BucketName, term: Term<'_>) -> Vec<u8> {
    let mut key = named(&[TERM], bucket, "");
    key.put_u64(term.hash());
    key
}

/// The key that says that a stream has a term.
pub(crate) fn posting(term_prefix: &[u8], stamp: Stamp, name: &str) -> Vec<u8> {
    [term_prefix, &(!stamp.0).to_be_bytes(), name.as_bytes()].concat()
}

/// Decodes what follows the prefix in a [`posting`].
pub(crate) fn decode_posting(rest: &[u8]) -> Option<(Stamp, &str)> {
    let (stamp, name) = split_number(rest)?;
    Some((Stamp(!stamp), str::from_utf8(name).ok()?))
}

/// The longest folder with a term that contains all names with a prefix. It is empty for the whole bucket.
pub(crate) fn folder_of(prefix: &str) -> &str {
    folders(prefix).last().unwrap_or_default()
}

fn folders(name: &str) -> impl Iterator<Item = &str> {
    std::iter::once("").chain(name.match_indices('/').take(FOLDERS_MAX).map(|(at, _)| &name[..=at]))
}

/// No name has the byte 0.
fn named(before: &[u8], bucket: &BucketName, name: &str) -> Vec<u8> {
    [before, bucket.as_str().as_bytes(), &[0], name.as_bytes()].concat()
}

/// Decodes a value that names a stream.
pub(crate) fn decode_key(value: &[u8]) -> Option<StreamKey> {
    let (bucket, name) = str::from_utf8(value).ok()?.split_once('\0')?;
    StreamKey::parse_any(bucket, name).ok()
}

pub(crate) fn decode_name(name: &[u8]) -> Option<StreamName> {
    StreamName::parse_any(str::from_utf8(name).ok()?).ok()
}

/// Decodes what follows the kind in a [`deadline_key`].
pub(crate) fn decode_deadline(rest: &[u8]) -> Option<(Millis, StreamId)> {
    let (at, rest) = split_number(rest)?;
    Some((Millis(at), StreamId(split_number(rest)?.0)))
}

pub(crate) fn split_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    bytes.split_first_chunk().map(|(number, rest)| (u64::from_be_bytes(*number), rest))
}

fn encode_bounds(StreamBounds { tail, floor, offload_start, packed_floor }: StreamBounds) -> Vec<u8> {
    let (floor, offload_start) = (tail.0 - floor.0, tail.0 - offload_start.0);
    snapshot::Bounds { tail: tail.0, floor, offload_start, packed_floor: packed_floor.0 }.encode_to_vec()
}

pub(crate) fn decode_bounds(value: &[u8]) -> Option<StreamBounds> {
    let snapshot::Bounds { tail, floor, offload_start, packed_floor } = snapshot::Bounds::decode(value).ok()?;
    let (floor, offload_start) = (Offset(tail.checked_sub(floor)?), Offset(tail.checked_sub(offload_start)?));
    Some(StreamBounds { tail: Offset(tail), floor, offload_start, packed_floor: Offset(packed_floor) })
}
