//! Maps errors of S3 to errors and messages of this crate.

use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};

use super::transport::HandshakeError;
use super::{S3Store, status_of};
use crate::store::{Name, StoreError};

/// The required permissions.
const RIGHTS: &str = "s3:GetObject, s3:PutObject, s3:DeleteObject and s3:ListBucket";
/// The same for a directory bucket of S3 Express.
const EXPRESS_RIGHTS: &str = "s3express:CreateSession";

/// Errors of an encryption key that last until an operator acts. They have the status 400.
const KEY_ERRORS: [&str; 4] =
    ["KMS.AccessDeniedException", "KMS.DisabledException", "KMS.KMSInvalidStateException", "KMS.NotFoundException"];

/// The advice for unsupported profiles.
const PROFILES: &str = "use access keys, a role, a web identity or credential_process, and with IAM Identity Center (SSO) \
                        `credential_process = aws configure export-credentials --profile NAME`";

/// A failed call.
pub(super) enum Failure {
    /// An object with this name exists.
    Exists,
    /// The object is shorter than the range.
    EndsEarly,
    /// The server does not support the request.
    NotImplemented(String),
    Other(StoreError),
}

impl Failure {
    /// For calls without conditions and ranges.
    pub(super) fn only(self) -> StoreError {
        match self {
            Failure::Other(error) => error,
            Failure::Exists => StoreError::Unavailable("unexpected response about a condition".into()),
            Failure::EndsEarly => StoreError::Unavailable("unexpected response about a range".into()),
            Failure::NotImplemented(text) => {
                StoreError::Foreign(format!("the object store does not support a request: {text}"))
            }
        }
    }
}

/// The details of an error response.
struct Said {
    status: Option<u16>,
    code: String,
    /// The message for people.
    text: String,
    /// The region of the bucket, if it differs from the configured one.
    region: Option<String>,
}

impl S3Store {
    pub(super) fn explain<E>(&self, name: &Name, error: SdkError<E>) -> Failure
    where
        E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
    {
        let Said { status, code, text, region } = self.said(&error);
        let bucket = &self.options.bucket;
        Failure::Other(match (&code[..], status) {
            ("NoSuchBucket", _) => StoreError::NoPlace(format!("there is no bucket {bucket:?}")),
            ("PreconditionFailed", _) | (_, Some(412)) => return Failure::Exists,
            ("InvalidRange", _) | (_, Some(416)) => return Failure::EndsEarly,
            ("NotImplemented", _) | (_, Some(501)) => return Failure::NotImplemented(text),
            ("NoSuchKey", _) | (_, Some(404)) => StoreError::NotFound(name.clone()),
            ("InvalidObjectState", _) => StoreError::Archived(name.clone()),
            (_, Some(301 | 400)) if region.is_some() => {
                let region = region.unwrap_or_default();
                let option = self.option("region");
                StoreError::Foreign(format!("bucket {bucket:?} is in region {region}: set {option} to that"))
            }
            ("PermanentRedirect" | "AuthorizationHeaderMalformed", _) | (_, Some(301)) => {
                let what = format!("correct {} or {}", self.option("region"), self.option("endpoint"));
                StoreError::Foreign(format!("bucket {bucket:?} is not served here: {text}; {what}"))
            }
            // The SDK reports a refused session as the cause of a request that it did not send.
            _ if self.is_express() && text.contains("AccessDenied") => {
                StoreError::Denied(format!("{text} (it needs {EXPRESS_RIGHTS})"))
            }
            ("AccessDenied", _) => StoreError::Denied(format!("{text} (it needs {RIGHTS})")),
            (_, Some(401 | 403)) | ("ExpiredToken" | "InvalidToken" | "ExpiredTokenException", _) => {
                StoreError::Denied(text)
            }
            (code, _) if KEY_ERRORS.contains(&code) => StoreError::Denied(text),
            // The SDK reports an unsupported profile with different texts at first and later.
            _ if text.contains("cargo feature") || text.contains("initialization error already taken") => {
                StoreError::Denied(format!(
                    "the AWS profile does not exist, or is of a kind that is not supported; {PROFILES}"
                ))
            }
            _ => StoreError::Unavailable(text),
        })
    }

    /// Maps errors of deletions: a retention or missing permissions can end later.
    pub(super) fn explain_delete<E>(&self, name: &Name, error: SdkError<E>) -> StoreError
    where
        E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
    {
        let Said { code, text, .. } = self.said(&error);
        match &code[..] {
            "AccessDenied" | "ObjectLocked" | "InvalidRequest" => {
                StoreError::Retained { name: name.clone(), reason: text }
            }
            _ => self.explain(name, error).only(),
        }
    }

    /// Maps errors of requests about versions. A refusal says nothing about other requests.
    pub(super) fn explain_versions<E>(&self, name: &Name, needs: &str, error: SdkError<E>) -> StoreError
    where
        E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
    {
        let Said { code, text, .. } = self.said(&error);
        match &code[..] {
            "AccessDenied" | "ObjectLocked" | "InvalidRequest" | "NotImplemented" => {
                StoreError::Retained { name: name.clone(), reason: format!("{needs} ({text})") }
            }
            _ => self.explain(name, error).only(),
        }
    }

    /// The name by which the user knows an option.
    fn option(&self, name: &str) -> String {
        self.options.flags.map_or_else(|| format!("`store_{name}`"), |flags| format!("{flags}-{name}"))
    }

    fn said<E>(&self, error: &SdkError<E>) -> Said
    where
        E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
    {
        let response = error.raw_response();
        let status = response.map(status_of);
        let code = error.code().unwrap_or_default().to_owned();
        let text = match (&code[..], error.message(), status) {
            ("", _, None) => causes(error),
            ("", _, Some(status @ 200..300)) => format!("a response with status {status} is cut off, or not from S3"),
            (code, message, status) => {
                let status = status.map_or(String::new(), |status| format!("status {status}"));
                [status.as_str(), code, message.unwrap_or_default()].join(" ").trim().to_owned()
            }
        };
        let region = response.and_then(|response| response.headers().get("x-amz-bucket-region"));
        let client = self.client();
        let asked = client.config().region().map(|region| region.as_ref());
        let region = region.filter(|region| Some(*region) != asked).map(str::to_owned);
        Said { status, code, text, region }
    }
}

/// An error and its causes as one sentence.
pub(super) fn causes(error: &(dyn std::error::Error + 'static)) -> String {
    let chain = || std::iter::successors(Some(error), |error| error.source());
    if let Some(handshake) = chain().find(|cause| cause.is::<HandshakeError>()) {
        return handshake.to_string();
    }

    let mut causes: Vec<String> = chain().map(ToString::to_string).collect();
    causes.dedup();
    causes.join(": ")
}
