//! The certificate of `ursula dev --tls`, for clients on this machine. The key of its authority is not kept, so no other
//! certificate can be signed with it, and browsers can trust the authority without risk.

use std::fs::{self, DirBuilder};
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use time::Duration;

use super::{Authority, Names, NewFile, Purpose, create, is_valid_for, read};

/// The longest lifetime that all browsers accept is 825 days.
const LIFETIME: Duration = Duration::days(730);
/// A certificate that expires earlier is replaced at the start.
const REST_MIN: Duration = Duration::days(30);
/// The folder in a data directory.
const FOLDER: &str = "tls";

/// The files of the certificate.
pub struct LocalCertificate {
    /// The certificate of the authority, for clients.
    pub ca: PathBuf,
    /// The certificate of the server.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    _temporary: Option<TemporaryFolder>,
}

impl LocalCertificate {
    /// Uses the certificate in a data directory, or creates one. Without a data directory it lasts as long as the returned value.
    /// It is valid for `localhost` and the address `listen`.
    ///
    /// # Errors
    /// A sentence that names the file that cannot be written.
    pub fn prepare(data_dir: Option<&Path>, listen: IpAddr) -> Result<LocalCertificate, String> {
        let (folder, temporary) = match data_dir {
            Some(dir) => (dir.join(FOLDER), None),
            None => {
                let temporary = TemporaryFolder::new()?;
                (temporary.0.clone(), Some(temporary))
            }
        };
        let [ca, certificate, key] = ["ca.pem", "server.pem", "server.key"].map(|name| folder.join(name));
        let mut hosts = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
        let listen = listen.to_string();
        if !hosts.contains(&listen) {
            hosts.push(listen);
        }
        let names = Names::new(hosts);
        let is_usable = read(&certificate).is_ok_and(|text| is_valid_for(&text, &names, REST_MIN));
        if !is_usable || !ca.exists() || !key.exists() {
            for outdated in [&ca, &certificate, &key].into_iter().filter(|path| path.exists()) {
                fs::remove_file(outdated).map_err(|error| format!("cannot replace {}: {error}", outdated.display()))?;
            }
            let authority = Authority::new(None)?;
            let signed = authority.sign(Purpose::Server, &names, Some(LIFETIME))?;
            let files = [
                NewFile::secret(&key, signed.key),
                NewFile::public(&ca, authority.certificate()),
                NewFile::public(&certificate, signed.certificate),
            ];
            create(&folder, &files)?;
        }
        Ok(LocalCertificate { ca, certificate, key, _temporary: temporary })
    }
}

/// A folder that only its owner can read. It is removed when this is dropped.
struct TemporaryFolder(PathBuf);

impl TemporaryFolder {
    fn new() -> Result<TemporaryFolder, String> {
        let path = std::env::temp_dir().join(format!("ursula-dev-{:016x}", rand::random::<u64>()));
        let created = DirBuilder::new().mode(0o700).create(&path);
        created.map_err(|error| format!("cannot create {}: {error}", path.display()))?;
        Ok(TemporaryFolder(path))
    }
}

impl Drop for TemporaryFolder {
    fn drop(&mut self) {
        // The process ends, so a failure cannot be handled.
        let _ = fs::remove_dir_all(&self.0);
    }
}
