//! Verifies tokens and remembers the result.

use std::hash::{BuildHasher, DefaultHasher, Hasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use quick_cache::Weighter;
use quick_cache::sync::{Cache, DefaultLifecycle};
use ursula_common::{BucketName, Millis};

use crate::jws::{self, Jws};
use crate::keys::Key;
use crate::{Claims, Fingerprint, Grant, Keys, Permission, TokenLimits};

/// How far the clocks of the server and of the creator of a token may differ.
pub const LEEWAY: Duration = Duration::from_secs(90);
/// The longest token.
const TOKEN_BYTES_MAX: usize = 8 << 10;
/// The most grants of a token.
const GRANTS_MAX: usize = 64;
/// Memory for verified tokens.
const CACHE_BYTES: u64 = 32 << 20;
/// Expected number of cached tokens.
const CACHE_TOKENS: usize = 32 << 10;

/// Why a token is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// It is too long.
    #[error("the token is longer than {TOKEN_BYTES_MAX} bytes")]
    TooLarge,
    /// It is not a token, or its claims are wrong.
    #[error("the token is not valid: {0}")]
    Malformed(String),
    /// It has no signature.
    #[error("the token is not signed")]
    Unsigned,
    /// The key is for another algorithm.
    #[error("the token was signed with another algorithm than its key is for")]
    Algorithm,
    /// The server does not have the key.
    #[error("the token was signed with a key that the server does not know")]
    UnknownKey,
    /// The signature is wrong.
    #[error("the signature of the token is wrong")]
    Signature,
    /// It is for another service.
    #[error("the token is for another audience: its claim {claim} must be {allowed}")]
    Audience {
        /// The claim that names the audience.
        claim: String,
        /// The audiences of the server, in quotes.
        allowed: String,
    },
    /// Its key belongs to another issuer.
    #[error("the token has the issuer {0:?} in its claim iss, which the server does not accept with this key")]
    Issuer(String),
    /// It has expired.
    #[error("the token expired {} seconds ago: get a new one", .0.as_secs())]
    Expired(Duration),
    /// It begins in the future.
    #[error("the token begins in {} seconds: compare the clocks of its creator and of the server", .0.as_secs())]
    Early(Duration),
}

impl TokenError {
    /// A stable identifier for programs.
    pub fn code(&self) -> &'static str {
        match self {
            TokenError::TooLarge => "token_too_large",
            TokenError::Malformed(_) => "token_malformed",
            TokenError::Unsigned => "token_unsigned",
            TokenError::Algorithm => "token_algorithm",
            TokenError::UnknownKey => "token_key_unknown",
            TokenError::Signature => "token_signature",
            TokenError::Audience { .. } => "token_audience",
            TokenError::Issuer(_) => "token_issuer",
            TokenError::Expired(_) => "token_expired",
            TokenError::Early(_) => "token_not_yet_valid",
        }
    }
}

/// A verified token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The same for every request with the token, and different for other tokens.
    pub id: u64,
    /// The key that has verified it.
    pub key: Fingerprint,
    /// The claim `iss` of the token.
    pub issuer: Option<String>,
    /// Whom the token was given to.
    pub subject: Option<Arc<str>>,
    /// What it permits.
    pub grants: Vec<Grant>,
    /// Its quotas.
    pub limits: TokenLimits,
    begins: Millis,
    expires: Millis,
}

impl Token {
    fn new(id: u64, key: Fingerprint, claims: Claims) -> Result<Token, TokenError> {
        let expires = claims.exp.ok_or_else(|| malformed("it never expires: add the claim exp"))?;
        let all = (!claims.grant.is_empty()).then_some(claims.grant).into_iter().chain(claims.grants);
        let grants = all.take(GRANTS_MAX + 1).map(|grant| Grant::parse(grant, &claims.confirmed));
        let grants = grants.collect::<Result<Vec<_>, _>>().map_err(TokenError::Malformed)?;
        if grants.len() > GRANTS_MAX {
            return Err(malformed(&format!("it has more than {GRANTS_MAX} grants")));
        }
        // A token that was created in the future shows that clocks differ.
        let begins = claims.nbf.into_iter().chain(claims.iat).max().unwrap_or_default();
        let millis = |seconds: u64| Millis(seconds.saturating_mul(1000));
        Ok(Token {
            id,
            key,
            issuer: claims.iss,
            subject: claims.sub.map(Arc::from),
            grants,
            limits: claims.limits,
            begins: millis(begins),
            expires: millis(expires),
        })
    }

    /// When the token ends, with the allowance for clocks.
    pub fn ends_at(&self) -> Millis {
        self.expires.after(LEEWAY)
    }

    /// The error of a token that has expired.
    pub fn expired(&self, now: Millis) -> TokenError {
        TokenError::Expired(now.since(self.expires))
    }

    fn check_time(&self, now: Millis) -> Result<(), TokenError> {
        if now > self.ends_at() {
            return Err(self.expired(now));
        }
        if now.after(LEEWAY) < self.begins {
            return Err(TokenError::Early(self.begins.since(now)));
        }
        Ok(())
    }

    /// Whether the token permits something on a stream, or with `None` on the bucket itself.
    pub fn permits(&self, permission: Permission, bucket: &BucketName, stream: Option<&str>) -> bool {
        self.grants.iter().any(|grant| grant.permissions.contains(&permission) && grant.covers(bucket, stream))
    }

    /// Whether the holder has a permission on every stream whose name begins with a prefix.
    pub fn permits_all(&self, permission: Permission, bucket: &BucketName, prefix: &str) -> bool {
        let covers =
            |grant: &Grant| !matches!(grant.scope, crate::Scope::Stream(_)) && grant.covers(bucket, Some(prefix));
        self.grants.iter().any(|grant| grant.permissions.contains(&permission) && covers(grant))
    }

    /// Whether the holder may know that a stream or bucket exists: the token permits anything there.
    pub fn knows(&self, bucket: &BucketName, stream: Option<&str>) -> bool {
        let in_bucket = |grant: &Grant| grant.bucket.as_ref().is_none_or(|own| own == bucket);
        self.grants.iter().any(|grant| {
            !grant.permissions.is_empty()
                && if stream.is_some() { grant.covers(bucket, stream) } else { in_bucket(grant) }
        })
    }
}

fn malformed(reason: &str) -> TokenError {
    TokenError::Malformed(reason.to_owned())
}

/// Verifies tokens with a set of keys that may change.
pub struct Verifier {
    audience: String,
    hasher: RandomState,
    current: RwLock<Arc<Current>>,
}

/// A set of keys, and the tokens that were verified with them.
struct Current {
    keys: Keys,
    verified: Cache<Box<str>, Arc<Token>, Weight, SignatureHash>,
}

#[derive(Clone)]
struct Weight;

impl Weighter<Box<str>, Arc<Token>> for Weight {
    fn weight(&self, text: &Box<str>, _: &Arc<Token>) -> u64 {
        // The claims are a part of the text.
        2 * text.len() as u64 + 256
    }
}

/// Hashes the end of a token, which is a part of its signature: hashing all of it would cost a percent of an append. Only verified
/// tokens are stored, so nobody can choose signatures that collide.
#[derive(Clone, Default)]
struct SignatureHash(RandomState);

impl SignatureHash {
    const BYTES: usize = 32;
}

impl BuildHasher for SignatureHash {
    type Hasher = SignatureHasher;

    fn build_hasher(&self) -> SignatureHasher {
        SignatureHasher(self.0.build_hasher())
    }
}

struct SignatureHasher(DefaultHasher);

impl Hasher for SignatureHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0.write(&bytes[bytes.len().saturating_sub(SignatureHash::BYTES)..]);
    }

    fn finish(&self) -> u64 {
        self.0.finish()
    }
}

impl Current {
    fn new(keys: Keys) -> Arc<Current> {
        let lifecycle = DefaultLifecycle::default();
        let verified = Cache::with(CACHE_TOKENS, CACHE_BYTES, Weight, SignatureHash::default(), lifecycle);
        Arc::new(Current { keys, verified })
    }
}

impl Verifier {
    /// Accepts tokens for `audience`, unless the rules of their key name others.
    pub fn new(audience: String, keys: Keys) -> Verifier {
        Verifier { audience, hasher: RandomState::new(), current: RwLock::new(Current::new(keys)) }
    }

    /// Replaces the keys. Tokens of removed keys are refused from now on.
    pub fn set_keys(&self, keys: Keys) {
        *self.current.write() = Current::new(keys);
    }

    /// Whether a key is still in use.
    pub fn has_key(&self, key: Fingerprint) -> bool {
        self.current().keys.contains(key)
    }

    /// Number of verified tokens in memory.
    pub fn cached(&self) -> usize {
        self.current().verified.len()
    }

    fn current(&self) -> Arc<Current> {
        self.current.read().clone()
    }

    /// Verifies a token.
    ///
    /// # Errors
    /// The first check that fails: format, key, signature, issuer, audience, claims, time.
    pub fn verify(&self, text: &str, now: Millis) -> Result<Arc<Token>, TokenError> {
        let current = self.current();
        if let Some(token) = current.verified.get(text) {
            token.check_time(now)?;
            return Ok(token);
        }
        let token = Arc::new(self.verify_new(&current.keys, text)?);
        token.check_time(now)?;
        current.verified.insert(text.into(), token.clone());
        Ok(token)
    }

    fn verify_new(&self, keys: &Keys, text: &str) -> Result<Token, TokenError> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::TooLarge);
        }
        let token = Jws::parse(text)?;
        if token.header.alg.eq_ignore_ascii_case("none") {
            return Err(TokenError::Unsigned);
        }
        if token.header.crit.is_some() {
            return Err(malformed("its header has critical extensions"));
        }
        let (id, algorithm) = (token.header.kid.as_deref(), jws::algorithm(&token.header.alg));
        let fitting = || keys.candidates(id).filter(|key| Some(key.algorithm) == algorithm);
        // Several sources can have the same key, each with its rules.
        let mut refusal = None;
        for key in fitting().filter(|key| token.is_signed_by(key)) {
            match self.read(&token, key) {
                Ok(token) => return Ok(token),
                Err(error) if refusal.as_ref().is_none_or(|first| matches!(first, TokenError::Issuer(_))) => {
                    refusal = Some(error);
                }
                Err(_) => {}
            }
        }
        // Keys without an id were only tried: they may be others than the token was signed with.
        let is_known = keys.candidates(id).any(|key| id.is_none() || key.id.is_some());
        Err(refusal.unwrap_or_else(|| match (is_known, fitting().next()) {
            (false, _) => TokenError::UnknownKey,
            (true, None) => TokenError::Algorithm,
            (true, Some(_)) => TokenError::Signature,
        }))
    }

    /// Reads a token that this key has signed.
    fn read(&self, token: &Jws<'_>, key: &Key) -> Result<Token, TokenError> {
        let claims = token.claims()?;
        key.rules.check(&claims, key.issuer.as_deref(), &self.audience)?;
        let claims = Claims::read(&claims, key.rules.grants_claim.as_deref()).map_err(TokenError::Malformed)?;
        // Some algorithms have several valid signatures for the same claims.
        Token::new(self.hasher.hash_one(token.signed), key.fingerprint, claims)
    }
}

/// The claims of a token whose signature was not checked, to explain it to its holder. See [`Rules::grants_claim`](crate::Rules).
///
/// # Errors
/// If the text is not a token, or a claim is wrong.
pub fn unverified(text: &str, grants_claim: Option<&str>) -> Result<Claims, TokenError> {
    Claims::read(&Jws::parse(text)?.claims()?, grants_claim).map_err(TokenError::Malformed)
}
