//! `ursula token`: creates keys and access tokens, and explains tokens. Works without a server.

use std::fs::{self, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use ursula_common::clock::{Clock, SystemClock};
use ursula_common::name::DEFAULT_BUCKET;
use ursula_tokens::{
    AUDIENCE, Claims, Confirmed, GrantClaims, Keys, Origin, Permission, PrivateKey, Rules, TokenError, TokenLimits,
    Verifier, unverified,
};

use crate::failure::Failure;
use crate::format::Format;
use crate::output::Output;

/// Arguments of `ursula token`.
#[derive(Debug, Args)]
pub struct TokenArguments {
    #[command(subcommand)]
    command: TokenCommand,
}

#[derive(Debug, Subcommand)]
enum TokenCommand {
    /// Create a key: NAME.pem, which creates access tokens, and NAME.json, with which gateways verify them.
    Key {
        /// Path of the two files without their endings.
        name: PathBuf,
    },
    /// Create an access token and print it.
    Create(CreateFlags),
    /// Explain an access token: whom it belongs to, what it permits, and when it expires.
    Inspect(InspectFlags),
}

#[derive(Debug, Args)]
struct CreateFlags {
    /// The file with the private key, from `ursula token key`.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// The bucket, or * for every bucket.
    #[arg(long, default_value = DEFAULT_BUCKET)]
    bucket: String,
    /// The one stream that the token is for. Without it, all streams of the bucket.
    #[arg(long, value_name = "NAME", conflicts_with = "prefix")]
    stream: Option<String>,
    /// What the names of the streams begin with.
    #[arg(long)]
    prefix: Option<String>,
    /// Confirm that an empty --prefix means all streams of the bucket.
    #[arg(long, conflicts_with = "stream")]
    whole_bucket: bool,
    /// Confirm that --prefix ends within a word, so that user/7 also covers user/70.
    #[arg(long, requires = "prefix")]
    open_ended: bool,
    /// Permissions: read, append, create, delete, erase, snapshot, fold, subscribe, manage.
    #[arg(long, value_name = "PERMISSION", value_delimiter = ',', required = true, value_parser = permission)]
    allow: Vec<String>,
    /// A subscription for which the holder may work. With the permission subscribe, it may also create and change it.
    #[arg(long, value_name = "ID")]
    subscription: Vec<String>,
    /// How long the token is valid, such as 90s, 15m, 12h or 30d.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = seconds)]
    expires_in: u64,
    /// Whom the token is for. It appears in the audit log, and quotas apply to all tokens of a subject together.
    #[arg(long)]
    subject: Option<String>,
    /// Quota of requests in a second, at each gateway.
    #[arg(long, value_name = "NUMBER")]
    max_requests_per_second: Option<u32>,
    /// Quota of bytes that requests send in a second, at each gateway.
    #[arg(long, value_name = "NUMBER")]
    max_bytes_per_second: Option<u64>,
    /// Quota of live readers, at each gateway.
    #[arg(long, value_name = "NUMBER")]
    max_readers: Option<u32>,
    /// The audience that the gateways expect.
    #[arg(long, default_value = AUDIENCE)]
    audience: String,
}

#[derive(Debug, Args)]
struct InspectFlags {
    /// The access token. Without it, standard input.
    token: Option<String>,
    /// Keys to verify the signature with, as in the setting token_keys.
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// The audience that the gateways expect.
    #[arg(long, default_value = AUDIENCE)]
    audience: String,
    /// The claim that names the audience, as in the setting token_providers.
    #[arg(long, value_name = "NAME")]
    audience_claim: Option<String>,
    /// The claim with the grants, as in the setting token_providers.
    #[arg(long, value_name = "NAME")]
    grants_claim: Option<String>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    output: Format,
}

/// Runs a command.
pub fn run(TokenArguments { command }: &TokenArguments) -> ExitCode {
    let output = Output::new(matches!(command, TokenCommand::Inspect(InspectFlags { output: Format::Json, .. })));
    let done = match command {
        TokenCommand::Key { name } => create_key(name),
        TokenCommand::Create(flags) => create(flags),
        TokenCommand::Inspect(flags) => inspect(flags),
    };
    match done {
        Ok((text, value)) => {
            output.result(&text, &value);
            ExitCode::SUCCESS
        }
        Err(failure) => output.failed(&failure),
    }
}

fn create_key(name: &Path) -> Result<(String, Value), Failure> {
    let key = PrivateKey::generate().map_err(Failure::refused)?;
    let file = |ending: &str| PathBuf::from(format!("{}.{ending}", name.display()));
    let (private, public) = (file("pem"), file("json"));
    write_new(&private, 0o600, &key.to_pem())?;
    if let Err(failure) = write_new(&public, 0o644, &key.to_key_set()) {
        // Half a pair is of no use, and would be in the way of the next attempt.
        let _ = fs::remove_file(&private);
        return Err(failure);
    }
    let text = format!(
        "{} creates tokens: keep it secret\n{} verifies them: set token_keys of the gateways to it",
        private.display(),
        public.display()
    );
    Ok((text, Value::Null))
}

/// Writes a file that does not exist yet.
fn write_new(path: &Path, mode: u32, text: &str) -> Result<(), Failure> {
    let written = OpenOptions::new().write(true).create_new(true).mode(mode).open(path);
    let written = written.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            Failure::refused(format!("{} exists already: choose another name, or remove it", path.display()))
        }
        _ => Failure::refused(format!("cannot write {}: {error}", path.display())),
    })
}

fn create(flags: &CreateFlags) -> Result<(String, Value), Failure> {
    match (flags.prefix.as_deref(), flags.whole_bucket) {
        // A script passes an empty prefix when its variable is not set.
        (Some(""), false) => Err("an empty --prefix grants the whole bucket: add --whole-bucket if you mean that"),
        (Some(prefix), true) if !prefix.is_empty() => Err("--whole-bucket contradicts --prefix: use one of them"),
        _ => Ok(()),
    }
    .map_err(Failure::refused)?;
    let key = read(&flags.key)?;
    let in_file = |reason| Failure::refused(format!("{}: {reason}", flags.key.display()));
    let key = PrivateKey::parse(&key).map_err(in_file)?;

    let now = SystemClock.now().0 / 1000;
    let is_whole_bucket = flags.stream.is_none() && flags.prefix.as_deref().is_none_or(str::is_empty);
    let claims = Claims {
        aud: vec![flags.audience.clone()],
        sub: flags.subject.clone(),
        iat: Some(now),
        exp: Some(now.saturating_add(flags.expires_in)),
        grant: GrantClaims {
            bucket: Some(flags.bucket.clone()),
            stream: flags.stream.clone(),
            prefix: flags.prefix.clone(),
            permissions: flags.allow.clone(),
        },
        grants: flags.subscription.iter().map(|id| worker_grant(flags, id)).collect(),
        confirmed: Confirmed {
            whole_buckets: is_whole_bucket.then(|| flags.bucket.clone()).into_iter().collect(),
            open_ended: flags.open_ended,
        },
        limits: TokenLimits {
            requests_per_second: flags.max_requests_per_second,
            bytes_per_second: flags.max_bytes_per_second,
            readers: flags.max_readers,
        },
        ..Claims::default()
    };
    let token = key.sign(&claims).map_err(Failure::refused)?;
    // A token that gateways would refuse must not leave this command.
    let keys = Keys::parse(key.to_key_set().as_bytes(), Origin::File).map_err(|error| in_file(error.to_string()))?;
    let verified = Verifier::new(flags.audience.clone(), keys).verify(&token, SystemClock.now());
    verified.map_err(|error| Failure::refused(error.to_string()))?;
    Ok((token, Value::Null))
}

/// For access tokens, a subscription is a stream that its workers append to.
fn worker_grant(flags: &CreateFlags, subscription: &str) -> GrantClaims {
    let subscribe = flags.allow.iter().filter(|allowed| *allowed == Permission::Subscribe.name());

    GrantClaims {
        bucket: Some(flags.bucket.clone()),
        stream: Some(format!("__ds/subscriptions/{subscription}")),
        prefix: None,
        permissions: subscribe.cloned().chain([Permission::Append.name().to_owned()]).collect(),
    }
}

fn inspect(flags: &InspectFlags) -> Result<(String, Value), Failure> {
    let token = match &flags.token {
        Some(token) => token.clone(),
        None => {
            let unreadable = |why: String| Failure::refused(format!("cannot read standard input: {why}"));
            let mut bytes = Vec::new();
            io::stdin().take(1 << 20).read_to_end(&mut bytes).map_err(|error| unreadable(error.to_string()))?;
            ursula_common::encoding::decode(&bytes).map_err(|error| unreadable(error.to_string()))?
        }
    };
    let token = token.trim();
    let claims =
        unverified(token, flags.grants_claim.as_deref()).map_err(|error| Failure::refused(error.to_string()))?;
    let verified = match &flags.keys {
        None => None,
        Some(path) => {
            let keys = Keys::parse(&read(path)?, Origin::File);
            let keys = keys.map_err(|error| Failure::refused(format!("{}: {error}", path.display())))?;
            let (audience_claim, grants_claim) = (flags.audience_claim.clone(), flags.grants_claim.clone());
            let rules = Rules { audience_claim, grants_claim, ..Rules::default() };
            Some(
                Verifier::new(flags.audience.clone(), keys.with_rules(&rules.into()))
                    .verify(token, SystemClock.now())
                    .map(drop),
            )
        }
    };
    Ok(explain(&claims, verified.as_ref()))
}

/// What a token says, and whether gateways with these keys accept it.
fn explain(claims: &Claims, verified: Option<&Result<(), TokenError>>) -> (String, Value) {
    let time = |seconds: Option<u64>| {
        let time = OffsetDateTime::from_unix_timestamp(i64::try_from(seconds?).ok()?).ok()?;
        time.format(&Rfc3339).ok()
    };
    let result = match verified {
        None => "not verified: pass --keys".to_owned(),
        Some(Ok(())) => "accepted".to_owned(),
        Some(Err(error)) => format!("refused: {error}"),
    };
    let mut text = String::new();
    let mut line = |name: &str, value: Option<&str>| {
        if let Some(value) = value {
            text += &format!("{name:<10}{}\n", value.escape_debug().to_string().replace("\\\"", "\""));
        }
    };
    line("issuer", claims.iss.as_deref());
    line("subject", claims.sub.as_deref());
    line("audience", Some(&claims.aud.join(", ")));
    line("begins", time(claims.nbf).as_deref());
    line("expires", time(claims.exp).as_deref().or(Some("never")));
    let grants = [&claims.grant].into_iter().chain(&claims.grants).filter(|grant| **grant != GrantClaims::default());
    for grant in grants {
        let streams = match (&grant.stream, &grant.prefix) {
            (Some(name), _) => format!("stream {name}"),
            (None, Some(prefix)) => format!("streams that begin with {prefix}"),
            (None, None) => "all streams".to_owned(),
        };
        let bucket = grant.bucket.as_deref().unwrap_or("no bucket");
        line("permits", Some(&format!("{} on {streams} in {bucket}", grant.permissions.join(", "))));
    }
    line("quotas", quotas(&claims.limits).as_deref());
    line("result", Some(&result));
    let code = verified.and_then(|verified| verified.as_ref().err()).map(TokenError::code);
    let value = json!({
        "claims": claims, "accepted": verified.map(Result::is_ok), "code": code, "expires_at": time(claims.exp),
    });
    (text, value)
}

fn quotas(limits: &TokenLimits) -> Option<String> {
    let TokenLimits { requests_per_second, bytes_per_second, readers } = limits;
    let requests = requests_per_second.map(|max| format!("{max} requests per second"));
    let bytes = bytes_per_second.map(|max| format!("{max} bytes per second"));
    let readers = readers.map(|max| format!("{max} live readers"));
    let quotas: Vec<String> = [requests, bytes, readers].into_iter().flatten().collect();
    (!quotas.is_empty()).then(|| quotas.join(", "))
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path).map_err(|error| Failure::refused(format!("cannot read {}: {error}", path.display())))
}

fn permission(text: &str) -> Result<String, String> {
    let all = || Permission::ALL.map(Permission::name).join(", ");
    Permission::parse(text).map(|known| known.name().to_owned()).ok_or_else(|| format!("use some of {}", all()))
}

/// Parses a time such as `15m`.
fn seconds(text: &str) -> Result<u64, String> {
    const UNITS: [(char, u64); 4] = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)];
    let parsed = UNITS.iter().find_map(|(unit, seconds)| {
        let number = text.strip_suffix(*unit)?.parse::<u64>().ok()?;
        number.checked_mul(*seconds).filter(|seconds| *seconds > 0)
    });
    parsed.ok_or_else(|| "use a number with a unit, such as 90s, 15m, 12h or 30d".to_owned())
}

#[cfg(test)]
mod tests;
