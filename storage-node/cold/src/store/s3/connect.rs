//! The configuration of the SDK: timeouts, credentials, proxies and certificate authorities.

use std::path::Path;
use std::time::Duration;

use aws_config::retry::RetryConfig;
use aws_config::stalled_stream_protection::StalledStreamProtectionConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, ConfigLoader, Region};
use aws_sdk_s3::Client;
use aws_sdk_s3::config::{RequestChecksumCalculation, ResponseChecksumValidation};
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use aws_smithy_http_client::{Builder as HttpClient, Connector};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use ursula_common::encoding;

use super::{S3Options, S3Store};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

impl S3Store {
    /// Prepares the store; sends no request yet. Credentials come from the default chain of the SDK: the environment,
    /// a profile, the role of a container or of a machine.
    ///
    /// # Errors
    /// A sentence about what is wrong with the environment.
    pub async fn new(options: S3Options) -> Result<S3Store, String> {
        let proxy = proxy(|name| std::env::var(name).ok())?;
        let bundle = std::env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty());
        let tls = bundle.map_or_else(|| Ok(TlsContext::default()), |path| trusting(Path::new(&path)))?;
        Ok(S3Store::with(options, aws_config::defaults(BehaviorVersion::latest()), proxy, tls).await)
    }

    pub(super) async fn with(options: S3Options, loader: ConfigLoader, proxy: ProxyConfig, tls: TlsContext) -> S3Store {
        let http = HttpClient::new().build_with_connector_fn(move |settings, components| {
            let mut connector = Connector::builder().proxy_config(proxy.clone());
            connector.set_connector_settings(settings.cloned());
            connector.set_sleep_impl(components.and_then(|components| components.sleep_impl()));
            connector.tls_provider(Provider::Rustls(CryptoMode::Ring)).tls_context(tls.clone()).build()
        });
        // `retry.rs` has the deadlines and retries, so the SDK has none.
        let mut loader = loader
            .http_client(http)
            .retry_config(RetryConfig::disabled())
            .timeout_config(TimeoutConfig::builder().connect_timeout(CONNECT_TIMEOUT).build())
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled());
        if let Some(region) = &options.region {
            loader = loader.region(Region::new(region.clone()));
        }
        if let Some(endpoint) = &options.endpoint {
            loader = loader.endpoint_url(endpoint);
        }
        // Objects contain their own checksums, and not every server supports those of the protocol.
        let config = aws_sdk_s3::config::Builder::from(&loader.load().await)
            .force_path_style(options.path_style)
            .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
            .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
            .build();
        S3Store { client: Client::from_conf(config), options, unconditional: false.into() }
    }
}

/// The proxy for `https` requests, from the environment. Plain requests never use a proxy: they go to servers nearby,
/// such as the metadata service of a machine.
///
/// # Errors
/// If the address of the proxy is invalid.
pub(super) fn proxy(variable: impl Fn(&str) -> Option<String>) -> Result<ProxyConfig, String> {
    let first = |names: [&'static str; 2]| {
        names.into_iter().find_map(|name| Some((name, variable(name).filter(|value| !value.is_empty())?)))
    };
    let Some((name, address)) = first(["https_proxy", "HTTPS_PROXY"]) else { return Ok(ProxyConfig::disabled()) };
    let url = if address.contains("://") { address.clone() } else { format!("http://{address}") };
    let proxy = ProxyConfig::https(url).map_err(|error| format!("{name} is {address:?}: {error}"))?;
    Ok(match first(["no_proxy", "NO_PROXY"]) {
        Some((_, rules)) => proxy.no_proxy(rules),
        None => proxy,
    })
}

/// Trusts only the authorities in a PEM file, as the AWS tools do.
///
/// # Errors
/// If the file cannot be read, or has no certificate or an invalid one.
pub(super) fn trusting(bundle: &Path) -> Result<TlsContext, String> {
    let invalid = |why: &dyn std::fmt::Display| format!("AWS_CA_BUNDLE is {}: {why}", bundle.display());
    let pem = std::fs::read(bundle).map_err(|error| invalid(&error))?;
    // Comments between the certificates may have any encoding.
    let pem = match encoding::decode(&pem) {
        Err(encoding::Malformed::Unknown { .. }) => pem,
        text => text.map_err(|error| invalid(&error))?.into_bytes(),
    };
    // The SDK panics at an invalid certificate.
    let mut authorities = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&pem) {
        authorities.add(certificate.map_err(|error| invalid(&error))?).map_err(|error| invalid(&error))?;
    }
    if authorities.is_empty() {
        return Err(invalid(&"the file has no certificate in PEM format"));
    }
    let trusted = TrustStore::empty().with_pem_certificate(pem);
    TlsContext::builder().with_trust_store(trusted).build().map_err(|error| invalid(&error))
}
