//! Configures the SDK, and gives it new credentials when the files of the AWS tools change.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::provider_config::ProviderConfig;
use aws_config::retry::RetryConfig;
use aws_config::stalled_stream_protection::StalledStreamProtectionConfig;
use aws_config::{BehaviorVersion, ConfigLoader, Region, SdkConfig};
use aws_sdk_s3::Client;
use aws_sdk_s3::config::{
    IdentityCache, ProvideCredentials as _, RequestChecksumCalculation, ResponseChecksumValidation, SharedHttpClient,
};
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::warn;
use ursula_common::task::spawn;
use ursula_common::watched::Watched;

use super::explain::causes;
use super::transport::Transport;
use super::{S3Options, S3Store};

/// Time limit for getting credentials after a change of the files, and the pause before the next attempt.
const RENEWAL_TIME: Duration = Duration::from_secs(10);
/// Where a profile assumes its role, if the options name no region.
const STS_REGION: &str = "us-east-1";

impl S3Store {
    /// Prepares the store; sends no request yet. Credentials come from the default chain of the SDK: the environment,
    /// a profile, the role of a container or of a machine.
    ///
    /// # Errors
    /// A sentence about what is wrong with the environment.
    pub async fn new(options: S3Options) -> Result<S3Store, String> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let defaults = || aws_config::defaults(BehaviorVersion::latest());
        S3Store::with(options, variable, defaults).await
    }

    pub(super) async fn with(
        options: S3Options,
        variable: impl Fn(&str) -> Option<String>,
        defaults: impl Fn() -> ConfigLoader + Send + Sync + 'static,
    ) -> Result<S3Store, String> {
        // Before the SDK reads the files, so that no change is missed. They need not exist.
        let paths = profile_files(&variable);
        let read = move || Ok(paths.iter().map(|path| std::fs::read(path).unwrap_or_default()).collect());
        let files = Arc::new(Watched::load_with(read, |_| Ok(()))?);

        let mut loader = Loader {
            defaults: Box::new(defaults),
            http: Transport::new(variable)?.into_client(),
            region: options.region.clone().map(Region::new),
            endpoint: options.endpoint.clone(),
            profile: options.profile.clone(),
        };
        let loaded = loader.load().await;
        loader.region = loaded.region().cloned();

        // Objects contain their own checksums, and not every server supports those of the protocol.
        let config = aws_sdk_s3::config::Builder::from(&loaded)
            .force_path_style(options.path_style)
            .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
            .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
            .build();
        let client = Arc::new(RwLock::new(Client::from_conf(config)));

        let (changed, changes) = watch::channel(());
        files.keep_fresh("the AWS profile", move |()| changed.send_replace(()));
        spawn(renew_credentials(loader, Arc::downgrade(&client), changes));
        Ok(S3Store {
            client,
            _profile_files: files,
            options,
            unconditional: false.into(),
            keeps_versions: false.into(),
        })
    }
}

/// Reads the configuration of the SDK, which never looks at its files a second time.
struct Loader {
    defaults: Box<dyn Fn() -> ConfigLoader + Send + Sync>,
    http: SharedHttpClient,
    region: Option<Region>,
    endpoint: Option<String>,
    profile: Option<String>,
}

impl Loader {
    async fn load(&self) -> SdkConfig {
        // `retry.rs` has the deadlines and retries, so the SDK has none.
        let mut loader = (self.defaults)()
            .http_client(self.http.clone())
            .retry_config(RetryConfig::disabled())
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled());
        if let Some(region) = &self.region {
            loader = loader.region(region.clone());
        }
        if let Some(endpoint) = &self.endpoint {
            loader = loader.endpoint_url(endpoint);
        }
        if let Some(profile) = &self.profile {
            // The default chain would prefer keys in the environment.
            let config = ProviderConfig::without_region().with_http_client(self.http.clone());
            let config = config.with_region(self.region.clone().or(Some(Region::from_static(STS_REGION))));
            let credentials = ProfileFileCredentialsProvider::builder().configure(&config).profile_name(profile);
            loader = loader.profile_name(profile).credentials_provider(credentials.build());
        }
        Box::pin(loader.load()).await
    }

    /// Replaces only the credentials: another endpoint or region would split the history between two stores.
    async fn renew(&self, client: &RwLock<Client>) -> Result<(), String> {
        let provider = self.load().await.credentials_provider().ok_or("there is no source of credentials")?;
        let provided = timeout(RENEWAL_TIME, provider.provide_credentials()).await;
        provided.map_err(|_| "there is no answer in time")?.map_err(|error| causes(&error))?;

        let config = client.read().config().to_builder();
        let config = config.credentials_provider(provider).identity_cache(IdentityCache::lazy().build());
        *client.write() = Client::from_conf(config.build());
        Ok(())
    }
}

/// Runs until the store is dropped. Files that give no credentials replace nothing.
async fn renew_credentials(loader: Loader, client: Weak<RwLock<Client>>, mut changes: watch::Receiver<()>) {
    while changes.changed().await.is_ok() {
        let mut is_logged = false;
        while let Some(client) = client.upgrade() {
            let Err(reason) = loader.renew(&client).await else { break };
            if !is_logged {
                warn!(reason, "the AWS profile gives no credentials: the earlier ones are used");
                is_logged = true;
            }
            drop(client);
            sleep(RENEWAL_TIME).await;
        }
    }
}

/// The files `credentials` and `config`, where the SDK looks for them.
fn profile_files(variable: impl Fn(&str) -> Option<String>) -> [PathBuf; 2] {
    let home = PathBuf::from(variable("HOME").unwrap_or_default());
    let files = [("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"), ("AWS_CONFIG_FILE", "~/.aws/config")];
    files.map(|(name, default)| {
        let path = variable(name).unwrap_or_else(|| default.to_owned());
        match Path::new(&path).strip_prefix("~") {
            Ok(below_home) => home.join(below_home),
            Err(_) => PathBuf::from(path),
        }
    })
}
