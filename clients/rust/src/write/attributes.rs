//! The attributes of a stream: a JSON object that is kept as text, so that numbers keep their digits.

use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::transport::error::code;
use crate::transport::exact::check_floats;
use crate::transport::request::{Repeat, Request, Response};
use crate::{Error, Stream};

/// A JSON object that describes a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attributes(Arc<str>);

impl Attributes {
    /// The object as the server stores it: without white space, and with sorted keys. `{}` if there are no attributes.
    pub fn text(&self) -> &str {
        &self.0
    }

    /// The object.
    ///
    /// # Errors
    /// If it is not a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_str(&self.0)
            .map_err(|error| Error::invalid(format!("the attributes have another form: {error}")))
    }
}

impl<'de> Deserialize<'de> for Attributes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Attributes, D::Error> {
        let value = Box::<RawValue>::deserialize(deserializer)?;
        match value.get().starts_with('{') {
            true => Ok(Attributes(value.get().into())),
            false => Err(serde::de::Error::custom("the attributes are no object")),
        }
    }
}

/// The result of [`Stream::attributes`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaggedAttributes {
    /// The attributes.
    pub data: Attributes,
    /// Their value for [`Stream::update_attributes_if_match`].
    pub etag: String,
}

impl Stream {
    /// The attributes of the stream.
    ///
    /// # Errors
    /// The stream is missing, the token does not permit reading, or the server has no attributes.
    pub async fn attributes(&self) -> Result<TaggedAttributes, Error> {
        let request = Request::new(Method::GET, self.resource_path("attributes").await?, Repeat::Read);
        let response = self.transport().hedged().send(&request).await?;
        let data = serde_json::from_slice(&response.body).map_err(|error| {
            Error::malformed(format!("the server did not return attributes: {error}; check the URL"))
        })?;
        Ok(TaggedAttributes { data, etag: etag(&response)? })
    }

    /// Changes the attributes with a JSON merge patch: its fields replace those of the same name, objects are merged, and null
    /// removes a field. Returns the etag of the result.
    ///
    /// # Errors
    /// The stream is missing, the patch is no object, the result is too large, or the token does not permit appends.
    pub async fn update_attributes<T: Serialize + ?Sized>(&self, patch: &T) -> Result<String, Error> {
        self.patch(object(patch)?, None).await
    }

    /// Changes the attributes only if they still have this etag.
    ///
    /// # Errors
    /// `attributes_mismatch` if they have changed, `outcome_unknown` if an attempt of this call may have changed them, and those of
    /// [`Stream::update_attributes`].
    pub async fn update_attributes_if_match<T: Serialize + ?Sized>(
        &self,
        patch: &T,
        etag: &str,
    ) -> Result<String, Error> {
        self.patch(object(patch)?, Some(etag)).await
    }

    async fn patch(&self, patch: String, condition: Option<&str>) -> Result<String, Error> {
        let mut request = Request::new(Method::PATCH, self.resource_path("attributes").await?, Repeat::Idempotent);
        request.headers.push(("content-type", "application/merge-patch+json".to_owned()));
        request.headers.extend(condition.map(|etag| ("if-match", etag.to_owned())));
        request.body = Bytes::from(patch);
        let response = self.transport().send(&request).await.map_err(explained)?;
        if response.status != StatusCode::NO_CONTENT {
            return Err(Error::foreign(response.status));
        }
        etag(&response)
    }
}

fn etag(response: &Response) -> Result<String, Error> {
    let etag = response.header("etag").map(str::to_owned);
    etag.ok_or_else(|| Error::malformed("the response has no ETag header: check the URL"))
}

fn explained(error: Error) -> Error {
    match error.code() {
        // A program that repeats its change after a conflict would apply it twice.
        Some(code::ATTRIBUTES_MISMATCH) if error.may_be_applied() => error
            .with_code(code::OUTCOME_UNKNOWN)
            .reworded("the attributes have changed, possibly by an attempt whose response was lost"),
        _ => error,
    }
}

/// The text of attributes or of a patch.
pub(crate) fn object<T: Serialize + ?Sized>(value: &T) -> Result<String, Error> {
    let invalid = |why: String| Error::invalid(why).with_code(code::INVALID_ATTRIBUTES);
    match serde_json::to_string(value).and_then(|text| check_floats(value, &text).map(|()| text)) {
        Ok(text) if text.starts_with('{') => Ok(text),
        Ok(_) => Err(invalid(r#"attributes must be a JSON object, such as {"status":"done"}"#.to_owned())),
        Err(error) => Err(invalid(format!("the attributes are not JSON: {error}"))),
    }
}

/// JSON as one line of ASCII, which every proxy passes on in a header.
pub(crate) fn in_ascii(json: &str) -> String {
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => ascii.push(byte.into()),
            // Within a string these are escaped already.
            Ok(b'\t' | b'\n' | b'\r') => {}
            _ => write!(ascii, "\\u{unit:04x}").expect("a string takes all"),
        }
    }
    ascii
}
