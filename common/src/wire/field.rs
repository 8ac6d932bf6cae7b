//! Converts the types of the vocabulary to Protocol Buffers and back, field by field.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::limits::CONTENT_TYPE_BYTES_MAX;
use crate::{BucketName, Check, ContentType, Error, GroupId, Millis, NodeId, Offset, SagaId, StreamId};

/// A value that a message contains as `W`. Decoding checks everything that the type promises.
pub(super) trait Field<W>: Sized {
    fn into_wire(self) -> W;
    fn from_wire(wire: W) -> Result<Self, Error>;
}

/// Converts between a struct and its message, which have the same field names. A condition after `if` must hold for
/// decoded values.
macro_rules! messages {
    ($($message:ident = $type:ty { $($field:ident),* } $(if $valid:expr)?;)*) => {$(
        impl $crate::wire::field::Field<$crate::wire::$message> for $type {
            fn into_wire(self) -> $crate::wire::$message {
                $crate::wire::$message { $($field: $crate::wire::field::Field::into_wire(self.$field)),* }
            }

            fn from_wire(wire: $crate::wire::$message) -> Result<Self, $crate::Error> {
                let value = Self { $($field: $crate::wire::field::Field::from_wire(wire.$field)?),* };
                $(
                    let is_valid: fn(&Self) -> bool = $valid;
                    if !is_valid(&value) {
                        return Err($crate::Error::Malformed);
                    }
                )?
                Ok(value)
            }
        }

        impl From<$type> for $crate::wire::$message {
            fn from(value: $type) -> Self {
                $crate::wire::field::Field::into_wire(value)
            }
        }

        impl TryFrom<$crate::wire::$message> for $type {
            type Error = $crate::Error;

            fn try_from(wire: $crate::wire::$message) -> Result<Self, $crate::Error> {
                $crate::wire::field::Field::from_wire(wire)
            }
        }
    )*};
}
pub(super) use messages;

impl<T: Field<W>, W> Field<Option<W>> for Option<T> {
    fn into_wire(self) -> Option<W> {
        self.map(T::into_wire)
    }

    fn from_wire(wire: Option<W>) -> Result<Self, Error> {
        wire.map(T::from_wire).transpose()
    }
}

impl<T: Field<W>, W> Field<W> for Box<T> {
    fn into_wire(self) -> W {
        T::into_wire(*self)
    }

    fn from_wire(wire: W) -> Result<Self, Error> {
        T::from_wire(wire).map(Box::new)
    }
}

impl<T: Field<W>, W> Field<Vec<W>> for Vec<T> {
    fn into_wire(self) -> Vec<W> {
        self.into_iter().map(T::into_wire).collect()
    }

    fn from_wire(wire: Vec<W>) -> Result<Self, Error> {
        wire.into_iter().map(T::from_wire).collect()
    }
}

/// Decoding refuses a key that occurs twice.
impl<K: Ord, V, W> Field<Vec<W>> for BTreeMap<K, V>
where
    (K, V): Field<W>,
{
    fn into_wire(self) -> Vec<W> {
        self.into_iter().map(Field::into_wire).collect()
    }

    fn from_wire(wire: Vec<W>) -> Result<Self, Error> {
        let count = wire.len();
        let map: Self = wire.into_iter().map(Field::from_wire).collect::<Result<_, _>>()?;
        if map.len() == count { Ok(map) } else { Err(Error::Malformed) }
    }
}

/// Implements [`Field`] by two expressions; that for decoding returns `None` for an invalid value.
macro_rules! fields {
    ($($type:ty as $wire:ty: $encode:expr, $decode:expr;)*) => {
        $(impl $crate::wire::field::Field<$wire> for $type {
            fn into_wire(self) -> $wire {
                let encode: fn($type) -> $wire = $encode;
                encode(self)
            }

            fn from_wire(wire: $wire) -> Result<Self, $crate::Error> {
                let decode: fn($wire) -> Option<$type> = $decode;
                decode(wire).ok_or($crate::Error::Malformed)
            }
        })*
    };
}
pub(super) use fields;

fields! {
    bool as bool: |value| value, Some;
    u8 as u32: u32::from, |value| value.try_into().ok();
    u32 as u32: |value| value, Some;
    u64 as u64: |value| value, Some;
    Bytes as Bytes: |bytes| bytes, Some;
    Arc<str> as String: |text| text.as_ref().to_owned(), |text| Some(text.into());
    [u8; 32] as Vec<u8>: Vec::from, |bytes| bytes.try_into().ok();
    GroupId as u32: |id| id.0, |id| Some(GroupId(id));
    NodeId as u64: |id| id.0, |id| Some(NodeId(id));
    Millis as u64: |time| time.0, |time| Some(Millis(time));
    SagaId as u64: |id| id.0, |id| Some(SagaId(id));
    StreamId as u64: |id| id.0, |id| Some(StreamId(id));
    Offset as u64: |offset| offset.0, |offset| Some(Offset(offset)).filter(|offset| *offset <= Offset::MAX);
    Check as u64: |check| check.0, |check| Some(Check(check)).filter(|check| *check <= Check::MAX);
    BucketName as String: |name| name.as_str().to_owned(), |name| BucketName::parse(&name).ok();
    ContentType as String: |content_type| content_type.as_str().to_owned(),
        |text| (text.len() <= CONTENT_TYPE_BYTES_MAX).then(|| ContentType::parse(&text));
}
