//! Prints an access token for the user `ada`. Its argument is the private key of `ursula token key`.
#![expect(clippy::print_stdout, reason = "an example")]

use std::time::Duration;

use jsonwebtoken::{Algorithm, EncodingKey, Header};
use ursula_client::{Claims, Grant, Permission, Scope};

fn token_for(user: &str, pem: &[u8]) -> jsonwebtoken::errors::Result<String> {
    let permissions = vec![Permission::Create, Permission::Append, Permission::Read];
    let grant = Grant { bucket: "default".to_owned(), scope: Scope::Prefix(format!("user/{user}/")), permissions };
    let claims = Claims::new(user, Duration::from_mins(5), grant);

    jsonwebtoken::encode(&Header::new(Algorithm::EdDSA), &claims, &EncodingKey::from_ed_pem(pem)?)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let pem = std::fs::read(std::env::args().nth(1).unwrap_or_else(|| "backend.pem".to_owned()))?;
    print!("{}", token_for("ada", &pem)?);
    Ok(())
}
