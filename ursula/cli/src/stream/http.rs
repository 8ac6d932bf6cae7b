//! The client library with the settings of the command line, and its errors with advice for users of the command line.

mod tls;

use std::time::Duration;

use clap::Args;
use http::Method;
use ursula_client::request::{Repeat, Request, Response};
use ursula_client::{Client, Error, ErrorKind, TlsProblem, base_url};
use ursula_common::BucketName;

use crate::advice::Advice;
use crate::failure::{End, Failure};
use tls::TlsFlags;

const DEFAULT_URL: &str = "http://127.0.0.1:4437";

/// The flags of commands that use a gateway.
#[derive(Debug, Clone, Args)]
pub struct ServerFlags {
    /// URL of a gateway or load balancer, or of a bucket there.
    #[arg(long, global = true, help_heading = "Server", env = "URSULA_URL", default_value = DEFAULT_URL, value_parser = base_of)]
    url: String,
    #[command(flatten)]
    tls: TlsFlags,
    /// Bucket of the stream. The default is the bucket of the URL, or else of /v1/stream/.
    #[arg(long, global = true, help_heading = "Server", env = "URSULA_BUCKET", value_parser = bucket_of)]
    bucket: Option<String>,
    /// Access token, for a server that needs one.
    #[arg(long, global = true, help_heading = "Server", env = "URSULA_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// How long to retry while the server is down or overloaded. A server that never answered is not retried.
    #[arg(long, global = true, help_heading = "Server", value_name = "SECONDS", default_value_t = 60, value_parser = ursula_common::units::seconds)]
    patience: u64,
}

impl ServerFlags {
    /// A client for the bucket. A server that never responded is not retried.
    ///
    /// # Errors
    /// If TLS is needed and the certificates of the system, or those of the flags, cannot be read.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.client_with(Duration::from_secs(self.patience))
    }

    pub(super) fn client_without_retries(&self) -> Result<Client, Failure> {
        self.client_with(Duration::ZERO)
    }

    fn client_with(&self, patience: Duration) -> Result<Client, Failure> {
        let builder = Client::builder(&self.url).patience(patience);
        let mut builder = builder.first_patience(Duration::ZERO);
        builder = builder.tls_config(self.tls.config(self.url.starts_with("https:"))?);
        if let Some(token) = &self.token {
            builder = builder.token(token);
        }
        if let Some(bucket) = &self.bucket {
            builder = builder.bucket(bucket);
        }
        Ok(builder.build()?)
    }

    /// The bucket that the flags name.
    pub fn bucket(&self) -> Option<&str> {
        self.bucket.as_deref()
    }

    /// The same flags for another bucket.
    pub(crate) fn for_bucket(&self, bucket: Option<String>) -> ServerFlags {
        ServerFlags { bucket, ..self.clone() }
    }

    /// Adds the flags with which an advised command reaches the same bucket.
    pub fn in_bucket(&self, advice: Advice) -> Advice {
        let advice = self.at_server(advice);
        match &self.bucket {
            Some(bucket) => advice.flag("--bucket", bucket),
            None => advice,
        }
    }

    /// Adds the flags with which an advised command reaches the same server.
    pub(crate) fn at_server(&self, advice: Advice) -> Advice {
        self.at_url(advice, &self.url)
    }

    /// The same with another URL of this server. The token is never added, because messages end up in logs.
    pub(super) fn at_url(&self, mut advice: Advice, url: &str) -> Advice {
        // Without the flag, the variable would replace the default.
        if url != DEFAULT_URL || std::env::var_os("URSULA_URL").is_some() {
            advice = advice.flag("--url", url);
        }
        self.tls.add_to(advice)
    }

    /// The path below which the bucket has its subscriptions and folds.
    pub(crate) fn control_path(&self) -> String {
        match &self.bucket {
            Some(bucket) => format!("/{bucket}/__ds"),
            None => "/v1/stream/__ds".to_owned(),
        }
    }
}

/// Deletes what is at a path. Only the status tells a gateway from a server that accepts every request.
pub(crate) async fn delete(client: &Client, path: String, repeat: Repeat) -> Result<(), Failure> {
    let response = client.send(&Request::new(Method::DELETE, path, repeat)).await?;
    if response.status == 204 { Ok(()) } else { Err(foreign(&response)) }
}

/// The failure for a success that no gateway would send for its request.
pub(super) fn foreign(response: &Response) -> Failure {
    Failure::refused(format!("the response {} does not come from a gateway: check --url", response.status))
}

/// Checks a URL: `http://host:port` or `https://host`, and optionally a path.
fn base_of(url: &str) -> Result<String, String> {
    base_url(url).map_err(|error| error.to_string())
}

/// Checks the name of a bucket.
pub(crate) fn bucket_of(text: &str) -> Result<String, String> {
    BucketName::parse(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let message = error.message();
        let text = match error.kind() {
            ErrorKind::Unreachable => {
                let hint = "start a gateway, such as `ursula dev`, or give another URL with --url or URSULA_URL";
                format!("{message}: {hint}")
            }
            ErrorKind::Tls(problem) => format!("{message}: {}", tls_hint(problem)),
            ErrorKind::Malformed => message.replace("check the URL", "check --url"),
            _ => format!("{message}{}", hint(&error)),
        };
        reworded(&error, text)
    }
}

/// The failure for an error, with a text for users of the command line.
pub(super) fn reworded(error: &Error, mut text: String) -> Failure {
    let mut end = if error.is_temporary() { End::Late } else { End::Refused };
    if error.had_unknown_outcome() {
        text += "; it may have been applied: check before you repeat it";
        end = End::Unknown;
    } else if error.may_be_applied() {
        text += "; behind a proxy that repeats requests, this append may be stored";
    }
    // The output has only codes of the server.
    let code = error
        .code()
        .filter(|code| matches!(error.kind(), ErrorKind::Refused | ErrorKind::Unsupported) || *code == "invalid_json");
    let server_message = error.status().map(|_| error.message().to_owned());
    Failure { text, end, code: code.map(str::to_owned), server_message }
}

/// What to do about an error response, as far as that does not depend on the command line. `hints` has the rest.
fn hint(error: &Error) -> String {
    match error.code().unwrap_or_default() {
        "producer_epoch_stale" => "; a later run with the same --producer has taken over".to_owned(),
        "offset_gone" => error
            .earliest_offset()
            .map_or_else(|| "; begin with --offset=-1".to_owned(), |at| format!("; begin with --offset {at}")),
        "history_damaged" => {
            error.next_offset().map(|at| format!("; continue after the damage with --offset {at}")).unwrap_or_default()
        }
        "stream_closed" => error.next_offset().map(|at| format!("; the stream ends at {at}")).unwrap_or_default(),
        _ => String::new(),
    }
}

fn tls_hint(problem: TlsProblem) -> &'static str {
    match problem {
        TlsProblem::UnknownAuthority => {
            "this machine does not trust the authority of the certificate: name the file of the authority, such as ca.pem, \
             with --ca or URSULA_CA"
        }
        TlsProblem::WrongName => "use a name of the certificate in the URL",
        TlsProblem::Expired => "replace the certificate of the gateway, or correct the clock of this machine",
        TlsProblem::WithoutTls => "the server does not use TLS: use http:// in the URL",
        TlsProblem::CertificateRequired => {
            "the gateway requires a certificate of the client: use --client-certificate and --client-key"
        }
        TlsProblem::Refused => "the gateway refused the connection: check --client-certificate, if it requires one",
        _ => "check the certificate of the gateway, and --ca",
    }
}
