//! Checks that JSON keeps a value. It does not keep floats that are not finite, or the difference of `Some(None)` and `None`.

use std::hash::{DefaultHasher, Hash, Hasher};

use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer, ser};
use serde_json::Error;

/// The JSON of a state, if reading it returns the same state.
pub(crate) fn json<S: Serialize + DeserializeOwned>(state: &S) -> Result<Vec<u8>, Error> {
    let json = serde_json::to_vec(state)?;
    let read: S = serde_json::from_slice(&json)?;
    if fingerprint(state)? != fingerprint(&read)? {
        return Err(ser::Error::custom("it is another state when it is read, as with `Some(None)`"));
    }
    Ok(json)
}

/// Fails if a `null` in the JSON of a value stands for a float that is not finite.
pub(crate) fn check_floats<T: Serialize + ?Sized>(value: &T, json: &str) -> Result<(), Error> {
    if json.contains("null") { fingerprint(&value).map(drop) } else { Ok(()) }
}

fn fingerprint(state: &impl Serialize) -> Result<u64, Error> {
    let mut sum = Sum(0);
    state.serialize(&mut sum)?;
    Ok(sum.0)
}

/// The sum of the hashes of all parts of a value. It ignores their order, which JSON keeps but hash maps and sets do not.
struct Sum(u64);

impl Sum {
    fn add(&mut self, kind: &str, part: impl Hash) -> &mut Sum {
        let mut hasher = DefaultHasher::new();
        (kind, part).hash(&mut hasher);
        self.0 = self.0.wrapping_add(hasher.finish());
        self
    }
}

/// Methods for values without parts. An untagged enum may read a number as a wider type, which is the same number.
macro_rules! scalars {
    ($($method:ident($value:ident: $type:ty) => $kind:literal, $part:expr;)*) => {$(
        fn $method(self, $value: $type) -> Result<(), Error> {
            self.add($kind, $part);
            Ok(())
        }
    )*};
}

/// Methods that begin a value with parts.
macro_rules! compounds {
    ($($method:ident($($type:ty),*) => $kind:literal;)*) => {$(
        fn $method(self, $(_: $type),*) -> Result<Self, Error> {
            Ok(self.add($kind, ()))
        }
    )*};
}

/// The serializers of those parts.
macro_rules! parts {
    ($($trait:ident { $($method:ident($($key:ty)?)),* })*) => {$(
        impl ser::$trait for &mut Sum {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? part: &T) -> Result<(), Error> {
                part.serialize(&mut **self)
            })*

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    )*};
}

impl Serializer for &mut Sum {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! {
        serialize_bool(value: bool) => "bool", value;
        serialize_i8(value: i8) => "integer", i128::from(value);
        serialize_i16(value: i16) => "integer", i128::from(value);
        serialize_i32(value: i32) => "integer", i128::from(value);
        serialize_i64(value: i64) => "integer", i128::from(value);
        serialize_i128(value: i128) => "integer", value;
        serialize_u8(value: u8) => "integer", i128::from(value);
        serialize_u16(value: u16) => "integer", i128::from(value);
        serialize_u32(value: u32) => "integer", i128::from(value);
        serialize_u64(value: u64) => "integer", i128::from(value);
        serialize_u128(value: u128) => "integer", value.cast_signed();
        serialize_char(value: char) => "text", value.to_string();
        serialize_str(value: &str) => "text", value;
        serialize_bytes(value: &[u8]) => "bytes", value;
        serialize_unit_struct(name: &'static str) => "unit", name;
    }

    compounds! {
        serialize_seq(Option<usize>) => "list";
        serialize_tuple(usize) => "list";
        serialize_tuple_struct(&'static str, usize) => "list";
        serialize_tuple_variant(&'static str, u32, &'static str, usize) => "list";
        serialize_map(Option<usize>) => "map";
        serialize_struct(&'static str, usize) => "map";
        serialize_struct_variant(&'static str, u32, &'static str, usize) => "map";
    }

    fn serialize_f32(self, value: f32) -> Result<(), Error> {
        self.serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Result<(), Error> {
        if !value.is_finite() {
            return Err(ser::Error::custom(format!("the float {value} would become null: use an Option or a text")));
        }
        self.add("float", value.to_bits());
        Ok(())
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_unit_struct("None")
    }

    fn serialize_unit(self) -> Result<(), Error> {
        self.serialize_unit_struct("()")
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Result<(), Error> {
        self.serialize_unit_struct(variant)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self.add("some", ()))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self.add("variant", variant))
    }
}

parts! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key(), serialize_value() }
    SerializeStruct { serialize_field(&'static str) }
    SerializeStructVariant { serialize_field(&'static str) }
}

#[cfg(test)]
mod tests;
