//! An S3 server in the process of a test, with injected faults. Objects are files in a directory.

mod faults;
mod versions;

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use s3s::Body;
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

pub use faults::{Counts, Fault, Faults};
pub use versions::{Versioning, Versions};

/// The server. It stops when this is dropped.
#[derive(Debug)]
pub struct S3 {
    endpoint: String,
    faults: Arc<Faults>,
    versions: Arc<Versions>,
    runtime: Option<Runtime>,
    dir: TempDir,
}

impl S3 {
    /// The bucket.
    pub const BUCKET: &str = "bucket";
    /// The access key and its secret.
    pub const CREDENTIALS: [&str; 2] = ["key", "secret"];

    /// Starts a server with an empty bucket.
    ///
    /// # Panics
    /// If it cannot start.
    pub fn start() -> S3 {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join(S3::BUCKET)).expect("a bucket");
        let mut builder = S3ServiceBuilder::new(s3s_fs::FileSystem::new(dir.path()).expect("a file system"));
        let [key, secret] = S3::CREDENTIALS;
        builder.set_auth(SimpleAuth::from_single(key, secret));
        let service = builder.build();
        let runtime = Runtime::new().expect("a runtime");
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        listener.set_nonblocking(true).expect("a listener");
        let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
        let faults = Arc::<Faults>::default();
        let versions = Arc::new(Versions::of(dir.path().join(S3::BUCKET)));
        runtime.spawn(accept(listener, service, faults.clone(), versions.clone()));
        S3 { endpoint, faults, versions, runtime: Some(runtime), dir }
    }

    /// Its address, as `http://HOST:PORT`.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// The faults and the received requests.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// The versioning of the bucket, which is off at first.
    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// The files of all objects.
    pub fn objects(&self) -> Vec<PathBuf> {
        let mut found = Vec::new();
        let mut folders = vec![self.dir.path().join(S3::BUCKET)];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
                let path = entry.path();
                let objects = if path.is_dir() { &mut folders } else { &mut found };
                objects.push(path);
            }
        }
        found.sort();
        found
    }

    /// The folder of the objects below `prefix`.
    pub fn folder(&self, prefix: &str) -> PathBuf {
        self.dir.path().join(S3::BUCKET).join(prefix)
    }

    /// The flags of a node that uses `prefix`.
    pub fn flags(&self, prefix: &str) -> Vec<String> {
        flags([&self.endpoint, S3::BUCKET, "eu-central-1"], prefix)
    }

    /// The environment variables with the credentials.
    pub fn env() -> Vec<(String, String)> {
        env(S3::CREDENTIALS)
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        // Does not wait, because a test may drop it in an async task.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// The flags of a node that uses `prefix` in a bucket of any S3 server.
pub fn flags([endpoint, bucket, region]: [&str; 3], prefix: &str) -> Vec<String> {
    let place = format!("s3://{bucket}/{prefix}");
    let flags = [
        ["--store", &place],
        ["--store-endpoint", endpoint],
        ["--store-region", region],
        ["--store-path-style", "true"],
    ];
    flags.as_flattened().iter().map(|flag| (*flag).to_owned()).collect()
}

/// The environment variables with given credentials.
pub fn env(credentials: [&str; 2]) -> Vec<(String, String)> {
    let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
    names.into_iter().zip(credentials).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Whether a path names an object that stands for several packs.
pub fn is_merged(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default();
    matches!(name.split('-').collect::<Vec<_>>()[..], [first, last, _nonce] if first != last)
}

async fn accept(listener: std::net::TcpListener, service: S3Service, faults: Arc<Faults>, versions: Arc<Versions>) {
    let listener = TcpListener::from_std(listener).expect("a listener in a runtime");
    while let Ok((socket, _)) = listener.accept().await {
        tokio::spawn(serve(socket, service.clone(), faults.clone(), versions.clone()));
    }
}

/// Serves one connection, until a fault ends it.
async fn serve(socket: TcpStream, service: S3Service, faults: Arc<Faults>, versions: Arc<Versions>) {
    let respond = service_fn(move |request: http::Request<Incoming>| {
        let (service, faults, versions) = (service.clone(), faults.clone(), versions.clone());
        let store = |request: http::Request<Incoming>| async move {
            match versions.answer(&request) {
                Some(response) => Ok(response),
                None => service.call(request.map(Body::from)).await,
            }
        };
        async move { faults.pass(request, store).await }
    });
    drop(auto::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(socket), respond).await);
}
