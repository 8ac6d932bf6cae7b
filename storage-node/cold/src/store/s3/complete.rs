//! Refuses successful responses with a broken body. S3 can send the status 200 before it fails, and the SDK takes XML
//! that is cut off for the whole.

use aws_sdk_s3::config::http::HttpResponse;
use aws_sdk_s3::config::interceptors::AfterDeserializationInterceptorContextRef;
use aws_sdk_s3::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_s3::error::BoxError;

/// The kind of a request, which says what a complete response is.
#[derive(Debug, Clone, Copy)]
pub(super) enum Complete {
    Put,
    Delete,
    Listing,
    Versions,
}

impl Complete {
    fn accepts(self, response: &HttpResponse) -> bool {
        let body = response.body().bytes().unwrap_or_default();
        match self {
            // Some servers describe the stored object in a body.
            Complete::Put => body.is_empty() || response.headers().contains_key("etag"),
            Complete::Delete => body.is_empty(),
            Complete::Listing => body.trim_ascii_end().ends_with(b"ListBucketResult>"),
            Complete::Versions => body.trim_ascii_end().ends_with(b"VersionsResult>"),
        }
    }
}

impl Intercept for Complete {
    fn name(&self) -> &'static str {
        "Complete"
    }

    fn read_after_deserialization(
        &self,
        context: &AfterDeserializationInterceptorContextRef<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        match context.output_or_error().is_err() || self.accepts(context.response()) {
            true => Ok(()),
            false => Err("the body is broken".into()),
        }
    }
}
