//! Reads claims from JSON. Each error names its claim. A slip of a backend must never widen a grant.

use serde_json::{Map, Value};

use super::{Claims, Confirmed, GrantClaims};

/// The end of the year 9999. A later time is in milliseconds by mistake.
const SECONDS_MAX: f64 = 253_402_300_799.0;
const GRANT_MEMBERS: [&str; 4] = ["bucket", "stream", "prefix", "permissions"];

/// A JSON object.
pub(crate) type Members = Map<String, Value>;

impl TryFrom<Members> for Claims {
    type Error = String;

    fn try_from(members: Members) -> Result<Claims, String> {
        Claims::read(&members, None)
    }
}

impl Claims {
    /// With `grants_claim`, only that claim has grants: it is a name, or a JSON pointer.
    pub(crate) fn read(members: &Members, grants_claim: Option<&str>) -> Result<Claims, String> {
        let (grant, grants) = match grants_claim {
            Some(name) => {
                let value = find(members, name).ok_or_else(|| format!("it lacks the claim {name} with its grants"))?;
                (GrantClaims::default(), grants(name, value)?)
            }
            None => {
                let more = present(members, "grants").map(|value| grants("grants", value)).transpose()?;
                (top_grant(members, more.is_some())?, more.unwrap_or_default())
            }
        };
        let limits = present(members, "limits").map(|limits| serde_json::from_value(limits.clone())).transpose();
        Ok(Claims {
            iss: text(members, "iss")?,
            aud: texts(members, "aud")?,
            sub: text(members, "sub")?,
            exp: seconds(members, "exp")?,
            nbf: seconds(members, "nbf")?,
            iat: seconds(members, "iat")?,
            grant,
            grants,
            confirmed: Confirmed {
                whole_buckets: texts(members, "whole_buckets")?,
                open_ended: flag(members, "open_ended")?,
            },
            limits: limits.map_err(|error| format!("the claim limits is wrong: {error}"))?.unwrap_or_default(),
        })
    }
}

/// The grant among the other claims.
fn top_grant(members: &Members, has_more: bool) -> Result<GrantClaims, String> {
    // Identity providers have permissions of their own.
    if has_more && ["bucket", "stream", "prefix"].iter().all(|name| present(members, name).is_none()) {
        return Ok(GrantClaims::default());
    }

    grant(members)
}

/// One grant or a list of them. Some identity providers can only write text, so JSON in a text counts, too.
fn grants(name: &str, value: &Value) -> Result<Vec<GrantClaims>, String> {
    let wrong = || format!("the claim {name} must be a list of objects with bucket and permissions");
    match value {
        Value::Object(members) => match members.keys().find(|member| !GRANT_MEMBERS.contains(&member.as_str())) {
            Some(member) => {
                Err(format!("a grant in the claim {name} has {member:?}: use {}", GRANT_MEMBERS.join(", ")))
            }
            None => Ok(vec![grant(members)?]),
        },
        Value::Array(list) => Ok(list.iter().map(|one| grants(name, one)).collect::<Result<Vec<_>, _>>()?.concat()),
        Value::String(json) => grants(name, &serde_json::from_str(json).map_err(|_| wrong())?),
        Value::Null | Value::Bool(_) | Value::Number(_) => Err(wrong()),
    }
}

fn grant(members: &Members) -> Result<GrantClaims, String> {
    let (bucket, stream, prefix) = (text(members, "bucket")?, text(members, "stream")?, text(members, "prefix")?);
    let is_narrow = stream.is_some() || prefix.as_ref().is_some_and(|prefix| !prefix.is_empty());
    // Backends write null for a value that a user lacks.
    let null = ["stream", "prefix"].into_iter().find(|name| members.get(*name).is_some_and(Value::is_null));
    if let Some(name) = null.filter(|_| bucket.is_some() && !is_narrow) {
        return Err(format!("the claim {name} is null: name streams, or leave it out and add whole_buckets"));
    }
    if present(members, "permissions").is_some_and(Value::is_string) {
        return Err("the claim permissions must be a list of texts".to_owned());
    }
    Ok(GrantClaims { bucket, stream, prefix, permissions: texts(members, "permissions")? })
}

fn present<'a>(members: &'a Members, name: &str) -> Option<&'a Value> {
    members.get(name).filter(|value| !value.is_null())
}

fn find<'a>(members: &'a Members, name: &str) -> Option<&'a Value> {
    let Some(path) = name.strip_prefix('/') else { return present(members, name) };
    let (first, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
    members.get(&first.replace("~1", "/").replace("~0", "~"))?.pointer(rest).filter(|value| !value.is_null())
}

fn text(members: &Members, name: &str) -> Result<Option<String>, String> {
    let text =
        |value: &Value| value.as_str().map(str::to_owned).ok_or_else(|| format!("the claim {name} must be a text"));
    present(members, name).map(text).transpose()
}

/// Some identity providers can only write text.
fn flag(members: &Members, name: &str) -> Result<bool, String> {
    match present(members, name) {
        None => Ok(false),
        Some(Value::Bool(value)) => Ok(*value),
        Some(value) if value == "true" => Ok(true),
        Some(_) => Err(format!("the claim {name} must be true or false")),
    }
}

/// A claim with one text or a list of them.
pub(crate) fn texts(members: &Members, name: &str) -> Result<Vec<String>, String> {
    let values =
        present(members, name).map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
    let texts = values.unwrap_or_default().iter().map(|value| value.as_str().map(str::to_owned));
    texts.collect::<Option<_>>().ok_or_else(|| format!("the claim {name} must have texts"))
}

/// Libraries write times with or without a fraction.
fn seconds(members: &Members, name: &str) -> Result<Option<u64>, String> {
    let seconds = |value: &Value| match value.as_f64().filter(|seconds| *seconds >= 0.0) {
        Some(seconds) if seconds <= SECONDS_MAX => Ok(seconds as u64),
        Some(_) => Err(format!("the claim {name} is after the year 9999: write seconds since 1970, not milliseconds")),
        None => Err(format!("the claim {name} must be a number of seconds since 1970")),
    };
    members.get(name).map(seconds).transpose()
}
