//! `ursula certificate`: creates certificates that an authority of their own signs. Existing files are never overwritten.

mod authority;
mod files;
mod local;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use rustls::pki_types::DnsName;
use serde_json::json;
use time::Duration;

use crate::failure::Failure;
use crate::format::Format;
use crate::output::Output;
use authority::{Authority, Names, Purpose, is_valid_for};
use files::{NewFile, create, read};
pub use local::LocalCertificate;

/// The DNS name in certificates for connections between processes, whatever their addresses are.
const CLUSTER_NAME: &str = "ursula-cluster";

/// Arguments of `ursula certificate`.
#[derive(Debug, Args)]
pub struct CertificateArguments {
    #[command(subcommand)]
    command: CertificateCommand,
}

#[derive(Debug, Subcommand)]
enum CertificateCommand {
    /// Create a certificate for gateways: server.pem and server.key. Clients trust it with the file ca.pem.
    Server {
        /// Names and addresses of the gateways as clients use them, such as streams.example.com, *.example.com or 10.0.0.5.
        #[arg(value_name = "NAME", required = true, value_parser = server_name)]
        names: Vec<String>,
        #[command(flatten)]
        options: Options,
    },
    /// Create the certificate for connections between gateways and storage nodes: cluster.pem and cluster.key. All processes use
    /// the same one, with the file ca.pem.
    Cluster {
        #[command(flatten)]
        options: Options,
    },
    /// Create a certificate for a client of gateways that require one: NAME.pem and NAME.key. Gateways trust it with the file
    /// client-ca.pem as tls_client_ca.
    Client {
        /// Name of the client, and of its files.
        #[arg(value_parser = client_name)]
        name: String,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(Debug, Args)]
struct Options {
    /// Directory for the files. The authority in it signs the certificate; if there is none, one is created.
    #[arg(long, value_name = "DIRECTORY", default_value = ".")]
    out: PathBuf,
    /// How long the certificate is valid; by default a year.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    days: Option<u16>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    output: Format,
}

/// What a command creates.
struct Order {
    /// Names of the files, without the extension.
    authority: &'static str,
    certificate: String,
    purpose: Purpose,
    names: Names,
    /// What to do with the files.
    hint: String,
}

impl CertificateCommand {
    fn order(&self) -> (Order, &Options) {
        match self {
            CertificateCommand::Server { names, options } => {
                let names = Names::new(names.clone());
                let hint =
                    "start gateways with --tls-certificate server.pem --tls-key server.key; clients trust ca.pem";
                let (certificate, purpose) = ("server".to_owned(), Purpose::Server);
                (Order { authority: "ca", certificate, purpose, names, hint: hint.to_owned() }, options)
            }
            CertificateCommand::Cluster { options } => {
                let names = Names::new(vec![CLUSTER_NAME.to_owned()]);
                let hint = "give each process cluster.pem, cluster.key and ca.pem";
                let (certificate, purpose) = ("cluster".to_owned(), Purpose::Cluster);
                (Order { authority: "ca", certificate, purpose, names, hint: hint.to_owned() }, options)
            }
            // Gateways accept all clients that their authority has signed, so it is not that of the cluster.
            CertificateCommand::Client { name, options } => {
                let hint = format!(
                    "start gateways with --tls-client-ca client-ca.pem; the client needs {name}.pem and {name}.key"
                );
                let (certificate, purpose, names) = (name.clone(), Purpose::Client, Names::subject(name));
                (Order { authority: "client-ca", certificate, purpose, names, hint }, options)
            }
        }
    }
}

/// Runs a command.
pub fn run(arguments: &CertificateArguments) -> ExitCode {
    let (order, options) = arguments.command.order();
    let output = Output::new(options.output == Format::Json);
    match fulfil(&order, options, &output) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => output.failed(&Failure::refused(reason)),
    }
}

fn fulfil(order: &Order, options: &Options, output: &Output) -> Result<(), String> {
    let path = |name: &str, extension: &str| options.out.join(format!("{name}.{extension}"));
    let [ca, ca_key] = ["pem", "key"].map(|extension| path(order.authority, extension));
    let [certificate, key] = ["pem", "key"].map(|extension| path(&order.certificate, extension));
    let (authority, mut new_files) = match (ca.exists(), ca_key.exists()) {
        (true, true) => (Authority::read(&ca, &ca_key)?, Vec::new()),
        (false, false) => {
            let authority = Authority::new(options.days)?;
            let files = vec![NewFile::secret(&ca_key, authority.key()), NewFile::public(&ca, authority.certificate())];
            (authority, files)
        }
        (has_certificate, _) => {
            let (there, missing) = if has_certificate { (&ca, &ca_key) } else { (&ca_key, &ca) };
            let (there, missing) = (there.display(), missing.display());
            return Err(format!("{there} is there without {missing}: add it, or choose another directory with --out"));
        }
    };
    let lifetime = options.days.map(|days| Duration::days(days.into()));
    let signed = authority.sign(order.purpose, &order.names, lifetime)?;
    new_files.extend([NewFile::secret(&key, signed.key), NewFile::public(&certificate, signed.certificate)]);
    create(&options.out, &new_files)?;

    let names: Vec<String> = new_files.iter().map(NewFile::name).collect();
    let [until, authority_until] = [signed.until, authority.until()].map(|until| until.date().to_string());
    let text = format!(
        "created {} in {}\n{}.pem is valid until {until}, and its authority {}.pem until {authority_until}\n{}",
        names.join(", "),
        folder(&options.out),
        order.certificate,
        order.authority,
        order.hint
    );
    output.result(&text, &json!({ "created": names, "valid_until": until, "authority_valid_until": authority_until }));
    Ok(())
}

fn folder(path: &Path) -> String {
    if path == Path::new(".") { "this directory".to_owned() } else { path.display().to_string() }
}

/// Checks a name in the certificate of a server: an address, or a DNS name that may begin with `*.`.
fn server_name(text: &str) -> Result<String, String> {
    let is_dns = DnsName::try_from(text.strip_prefix("*.").unwrap_or(text)).is_ok();
    match text.parse::<IpAddr>().is_ok() || is_dns {
        true => Ok(text.to_owned()),
        false => {
            Err("use the host of a URL without scheme and port, such as streams.example.com or 10.0.0.5".to_owned())
        }
    }
}

fn client_name(text: &str) -> Result<String, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
    match !text.is_empty() && text.len() <= 64 && !text.starts_with(['.', '-']) && text.chars().all(is_plain) {
        true => Ok(text.to_owned()),
        false => Err("use up to 64 letters, digits, and - _ . @".to_owned()),
    }
}

#[cfg(test)]
mod tests;
