//! The certificate directory managed by `ottla certificates` and `ottla serve --secure`.
//!
//! Invariants:
//! - Files are created with owner-only permissions.
//! - Files are replaced atomically, because running nodes and clients read them.
//! - The CA, passwords and certificate ledger are persisted before files that depend on them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_sys::files::{
    copy_owner, create_dirs, inherit_owner, lock_dir, private_options, sync_path,
};
use ottla_wire::common::escape::shell_word;
use ottla_wire::common::text;
use ring::digest::{SHA256, digest};

use super::authority::{CertificatesError, Issued, Validity, first_certificate};
use super::files;
use super::state::{
    ADMIN, CA_VALIDITY_DAYS, State, needs_no_escaping, random_hex, validate_host_name,
    validate_user_name,
};
use crate::sasl::user_store::NODE_USER;
use crate::secret::Secret;

const STATE_FILE: &str = "authority.json";
/// The temporary name under which a file is written before it is renamed.
const TEMP_FILE: &str = ".unfinished";

/// The hosts and users to add to a certificate directory.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// The names and addresses of the nodes. `server.properties` advertises the first one.
    pub hosts: Vec<&'a str>,
    /// Extra subject alternative names, such as the local host name. Invalid ones are skipped.
    pub aliases: Vec<&'a str>,
    pub users: Vec<&'a str>,
    /// The validity period of the node and user certificates.
    pub validity: Validity,
}

impl Default for Request<'_> {
    fn default() -> Self {
        Request {
            hosts: Vec::new(),
            aliases: Vec::new(),
            users: Vec::new(),
            validity: Validity::days(730),
        }
    }
}

/// Which certificates an update replaces.
#[derive(Clone, Copy)]
enum Renewal {
    All,
    /// Keeps those that are less than a day old and otherwise equal to their replacement.
    Daily,
}

/// A certificate directory that was just created or renewed.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    state: State,
    /// Whether this run created the CA.
    pub is_new: bool,
    /// Whether `server.properties` was kept because the user has edited it.
    pub has_edited_properties: bool,
}

impl Directory {
    /// Creates the directory or renews its certificates, keeping the CA, passwords, hosts and
    /// users.
    pub fn update(path: &Path, request: &Request<'_>) -> Result<Directory, CertificatesError> {
        Directory::revoke_and_update(path, &[], request)
    }

    /// Like [`Directory::update`], but renews a certificate at most once a day. The ledger keeps
    /// each one for years, and systemd may restart a failing node every few seconds.
    pub fn update_daily(
        path: &Path,
        request: &Request<'_>,
    ) -> Result<Directory, CertificatesError> {
        Directory::change(path, &[], request, Renewal::Daily)
    }

    /// Like [`Directory::update`], but first revokes all certificates of the users in `revoked`,
    /// and removes those users. `admin` and the users of `request` get a new password and
    /// certificate.
    pub fn revoke_and_update(
        path: &Path,
        revoked: &[&str],
        request: &Request<'_>,
    ) -> Result<Directory, CertificatesError> {
        Directory::change(path, revoked, request, Renewal::All)
    }

    /// Under the lock, creates or loads the state, revokes the holders in `revoked`, adds the
    /// requested hosts and users, and writes the files.
    fn change(
        path: &Path,
        revoked: &[&str],
        request: &Request<'_>,
        renewal: Renewal,
    ) -> Result<Directory, CertificatesError> {
        let hosts = request
            .hosts
            .iter()
            .copied()
            .map(validate_host_name)
            .collect::<Result<Vec<_>, _>>()?;
        let users = [ADMIN]
            .iter()
            .chain(&request.users)
            .copied()
            .map(validate_user_name)
            .collect::<Result<Vec<_>, _>>()?;
        let path = validate_path(path)?;
        if !revoked.is_empty() && !path.join(STATE_FILE).exists() {
            return Err(CertificatesError(format!(
                "{} has no {STATE_FILE}, so there is nothing to revoke",
                path.display()
            )));
        }

        create_folder(&path).map_err(io_error("create", &path))?;
        let _lock = lock(&path)?;

        let found = read_state(&path)?;
        let is_new = found.is_none();
        let mut state = found.map_or_else(State::new, Ok)?;
        state.advertised_host = state
            .advertised_host
            .or_else(|| hosts.iter().find(|host| !host.starts_with('*')).cloned());
        // An invalid alias is skipped, whereas an invalid host is an error.
        request
            .aliases
            .iter()
            .copied()
            .flat_map(validate_host_name)
            .chain(hosts)
            .for_each(|host| state.add_host(host));

        let mut directory = Directory {
            path,
            state,
            is_new,
            has_edited_properties: false,
        };
        directory.record_existing_certificates();
        revoked
            .iter()
            .try_for_each(|holder| directory.revoke(holder))?;
        users
            .into_iter()
            .try_for_each(|user| directory.state.add_user(user))?;
        directory.write(request, renewal)?;

        for user in revoked.iter().filter(|user| {
            needs_no_escaping(user) && !directory.state.passwords.contains_key(**user)
        }) {
            // Delete only the generated files, since the folder may also contain the user's own.
            let folder = directory.user_folder(user);
            files::USER_FILES
                .iter()
                .for_each(|name| drop(fs::remove_file(folder.join(name))));
            let _ = fs::remove_dir(folder);
        }
        Ok(directory)
    }

    /// Writes the URLs of a node's services to each user's `client.properties`, beside those of the
    /// other nodes that use the directory.
    pub fn set_services(
        &self,
        node_id: &str,
        services: BTreeMap<String, String>,
    ) -> Result<(), CertificatesError> {
        let _lock = lock(&self.path)?;
        // Read the state again, because `ottla certificates` may have run in the meantime.
        let Some(mut state) = read_state(&self.path)? else {
            return Ok(());
        };

        let mut instances = state.instances.clone();
        let suffix = format!(" {node_id}");
        instances.retain(|key, _| !key.ends_with(&suffix));
        for (name, url) in &services {
            instances.insert(format!("{name}{suffix}"), url.clone());
        }
        if state.services == services && state.instances == instances {
            return Ok(());
        }

        state.services = services;
        state.instances = instances;
        write_folder(&self.path, vec![(STATE_FILE, state.to_json())])?;
        state.passwords.iter().try_for_each(|(user, password)| {
            write_folder(
                &self.user_folder(user),
                vec![(
                    "client.properties",
                    files::client_properties(&state, user, password),
                )],
            )
        })
    }

    /// Returns the generated password of a user or of the nodes.
    pub fn password(&self, user: &str) -> Option<&Secret> {
        if user == NODE_USER {
            Some(&self.state.node_password)
        } else {
            self.state.passwords.get(user)
        }
    }

    /// Returns the client properties with the generated password of a user or of the nodes.
    pub fn client_properties(&self, user: &str) -> Option<String> {
        let password = self.password(user)?;
        Some(files::login_properties(&self.state, user, password))
    }

    /// Adds the existing certificates to the ledger, since older releases kept none.
    fn record_existing_certificates(&mut self) {
        let of_users = self
            .state
            .passwords
            .keys()
            .map(|user| (user.clone(), self.user_folder(user).join("client.pem")));
        let all: Vec<_> = of_users
            .chain([(
                NODE_USER.to_owned(),
                self.server_folder().join("server.pem"),
            )])
            .collect();
        for (holder, file) in all {
            self.state
                .ledger
                .note(&holder, &fs::read(file).unwrap_or_default());
        }
    }

    /// Revokes the certificates and the password of `holder`. Fails if it has neither.
    fn revoke(&mut self, holder: &str) -> Result<(), CertificatesError> {
        let has_certificate = self.state.ledger.revoke(holder);
        let is_user = self.state.passwords.remove(holder).is_some();
        if has_certificate || is_user {
            if holder != NODE_USER {
                self.state
                    .revocations
                    .insert(holder.to_owned(), random_hex()?);
            }
            return Ok(());
        }
        let known = self.users().join(", ");
        Err(CertificatesError(format!(
            "'{}' has no certificate from this directory: choose from {known}, {NODE_USER}, or use \
             'ottla users remove'",
            holder.escape_debug()
        )))
    }

    /// Returns warnings about ways in which these revoked users could still connect.
    pub fn revocation_warnings(&self, revoked: &[&str]) -> Vec<String> {
        let incomplete = &self.state.ledger.incomplete;
        let unrecorded = revoked
            .iter()
            .filter(|holder| incomplete.iter().any(|name| name == **holder));
        let unrecorded = unrecorded.map(|holder| {
            format!(
                "an older release issued certificates for {holder} and recorded only the last: if \
                 an earlier one has leaked, start over with a new directory"
            )
        });
        let folder = self.server_folder();
        let properties = fs::read(folder.join("server.properties")).unwrap_or_default();
        let crl_unused = (!revoked.is_empty()
            && !text::decode_lossy(&properties).contains("ssl.crl.location"))
        .then(|| {
            format!(
                "your server.properties lacks ssl.crl.location={0}/crl.pem: add it, and restart \
                 the nodes",
                folder.display()
            )
        });
        unrecorded.chain(crl_unused).collect()
    }

    /// Returns the names and addresses in the nodes' certificate.
    pub fn hosts(&self) -> Vec<&str> {
        self.state.hosts.iter().map(String::as_str).collect()
    }

    pub fn users(&self) -> Vec<&str> {
        self.state.passwords.keys().map(String::as_str).collect()
    }

    /// Returns the advertised host, formatted for use in `host:port`.
    pub fn advertised_host(&self) -> String {
        let host = self.state.advertised_host.as_deref().unwrap_or("localhost");
        if host.contains(':') {
            format!("[{host}]")
        } else {
            host.to_owned()
        }
    }

    /// Returns the path of the CA's private key file, which nodes and clients do not need.
    pub fn authority_file(&self) -> PathBuf {
        self.path.join(STATE_FILE)
    }

    pub fn server_folder(&self) -> PathBuf {
        self.path.join("server")
    }

    pub fn user_folder(&self, user: &str) -> PathBuf {
        self.path.join("users").join(user)
    }

    /// Returns the shell command that starts a node.
    pub fn serve_command(&self) -> String {
        format!(
            "ottla serve --config {}",
            shell_word(
                &self
                    .server_folder()
                    .join("server.properties")
                    .to_string_lossy()
            )
        )
    }

    /// Returns a shell command that connects to `address` as the administrator.
    pub fn connect_command(&self, address: &str) -> String {
        let file = self.user_folder(ADMIN).join("client.properties");
        format!(
            "ottla topics --list --bootstrap-server {} --command-config {}",
            shell_word(address),
            shell_word(&file.to_string_lossy())
        )
    }

    /// Returns the key and certificate in `file`, if they can serve in the place of `renewed`.
    fn read_if_recent(&self, file: &Path, renewed: &Issued) -> Option<Issued> {
        const DAY_SECONDS: i64 = 24 * 3600;

        let text = fs::read_to_string(file).ok()?;
        let (key, certificate) = text.split_at(text.find("-----BEGIN CERTIFICATE-----")?);
        let old = first_certificate(certificate.as_bytes())?;
        let new = first_certificate(renewed.certificate.as_bytes())?;
        let authority = first_certificate(self.state.authority.certificate().as_bytes())?;

        let is_recent = (0..DAY_SECONDS).contains(&(new.not_after - old.not_after));
        let has_same_names = old.subject == new.subject
            && old.extensions.alternative_names == new.extensions.alternative_names;
        let is_trusted = old.is_signed_by(&authority) == Some(true)
            && !self.state.ledger.revoked_serials().contains(&old.serial);

        (is_recent && has_same_names && is_trusted && !key.is_empty()).then(|| Issued {
            certificate: certificate.to_owned(),
            key: Secret::new(key.to_owned()),
        })
    }

    /// Issues the certificates that `renewal` calls for, and writes the state and the generated
    /// files. Keeps a `server.properties` that the user has edited.
    fn write(&mut self, request: &Request<'_>, renewal: Renewal) -> Result<(), CertificatesError> {
        let authority = &self.state.authority;
        let issue = |holder: &str, hosts: &[&str], file: PathBuf| {
            let renewed = authority.issue(&format!("CN={holder}"), hosts, request.validity)?;
            let kept = match renewal {
                Renewal::All => None,
                Renewal::Daily => self.read_if_recent(&file, &renewed),
            };
            Ok::<_, CertificatesError>(kept.unwrap_or(renewed))
        };

        let node_file = self.server_folder().join("server.pem");
        let node_certificate = issue(NODE_USER, &self.hosts(), node_file)?;
        let users = self.state.passwords.keys();
        let user_certificates =
            users.map(|user| issue(user, &[], self.user_folder(user).join("client.pem")));
        let user_certificates = user_certificates.collect::<Result<Vec<_>, _>>()?;
        let revocation_list = authority.revocation_list(
            self.state.ledger.revoked_serials(),
            Validity::days(CA_VALIDITY_DAYS),
        )?;
        self.state
            .ledger
            .forget_expired(jiff::Timestamp::now().as_second());

        for (holder, issued) in self
            .state
            .passwords
            .keys()
            .map(String::as_str)
            .zip(&user_certificates)
            .chain([(NODE_USER, &node_certificate)])
        {
            self.state
                .ledger
                .note(holder, issued.certificate.as_bytes());
        }

        let mut server_files = files::node_files(&self.state, &node_certificate, revocation_list);
        let old_properties = fs::read(self.server_folder().join("server.properties"));
        let may_be_cluster = request.hosts.len() >= 3
            || old_properties.as_ref().is_ok_and(|old_properties| {
                text::decode_lossy(old_properties).contains(files::CLUSTER_REPLICAS)
            });
        self.has_edited_properties = old_properties
            .is_ok_and(|old_properties| Some(hash(&old_properties)) != self.state.properties_hash);

        if !self.has_edited_properties {
            let properties = files::server_properties(
                &self.server_folder(),
                &self.advertised_host(),
                may_be_cluster,
            );
            self.state.properties_hash = Some(hash(properties.as_bytes()));
            server_files.push(("server.properties", properties));
        }

        write_folder(&self.path, vec![(STATE_FILE, self.state.to_json())])?;
        write_folder(&self.server_folder(), server_files)?;

        for ((user, password), issued) in self.state.passwords.iter().zip(user_certificates) {
            let folder = self.user_folder(user);
            write_folder(
                &folder,
                files::user_files(&folder, user, password, &issued, &self.state),
            )?;
        }

        Ok(())
    }
}

/// Returns the absolute path. Fails if it is not usable in a `${file:PATH:key}` reference.
fn validate_path(path: &Path) -> Result<PathBuf, CertificatesError> {
    let path = std::path::absolute(path).map_err(io_error("use", path))?;

    // A reference allows the colon of a drive, as in `C:\`.
    let drive_len = if cfg!(windows) { 2 } else { 0 };
    let after_drive = path.to_str().and_then(|text| text.get(drive_len..));
    if after_drive.is_none_or(|text| text.contains([':', '}', '\n'])) {
        return Err(CertificatesError(format!(
            "cannot use {path:?} in a Kafka properties file: choose a path without ':' and '}}'"
        )));
    }
    if path.is_file() {
        Err(CertificatesError(format!(
            "{} is not a directory",
            path.display()
        )))
    } else {
        Ok(path)
    }
}

/// Reads the state (`None` for an empty directory). Fails if it has only other files, maybe keys.
fn read_state(path: &Path) -> Result<Option<State>, CertificatesError> {
    let file = path.join(STATE_FILE);
    if file.exists() {
        let bytes = fs::read(&file).map_err(io_error("read", &file))?;
        let state = text::decode(&bytes)
            .ok()
            .and_then(|json| State::from_json(&json));
        return state.map(Some).ok_or_else(|| {
            CertificatesError(format!(
                "{} is malformed: restore it, or choose a new directory",
                file.display()
            ))
        });
    }

    let mut names = fs::read_dir(path)
        .map_err(io_error("read", path))?
        .flatten()
        .map(|entry| entry.file_name());
    if names.all(|name| name == "lost+found" || name.to_string_lossy().starts_with('.')) {
        return Ok(None);
    }

    Err(CertificatesError(format!(
        "{} is not empty and has no {STATE_FILE}: choose a new directory",
        path.display()
    )))
}

/// Waits for an exclusive lock on a directory, which lasts as long as the returned file.
pub fn lock(path: &Path) -> Result<File, CertificatesError> {
    lock_dir(path).map_err(io_error("lock", path))
}

fn create_folder(path: &Path) -> io::Result<()> {
    create_dirs(path, 0o700)
}

/// Creates a private folder, and atomically replaces the files whose content differs.
pub fn write_folder(
    folder: &Path,
    files: Vec<(impl AsRef<Path>, String)>,
) -> Result<(), CertificatesError> {
    create_folder(folder).map_err(io_error("create", folder))?;
    for (name, content) in files {
        let path = folder.join(name);
        if !fs::read(&path).is_ok_and(|found| found == content.as_bytes()) {
            replace_file(&path, &content).map_err(io_error("write", &path))?;
        }
    }
    sync_path(folder).map_err(io_error("write", folder))
}

fn replace_file(path: &Path, content: &str) -> io::Result<()> {
    let unfinished = path.with_file_name(TEMP_FILE);
    // An interrupted run may have left a temporary file.
    let _ = fs::remove_file(&unfinished);
    let mut file = private_options()
        .write(true)
        .create_new(true)
        .open(&unfinished)?;
    // Preserve the file's owner, so that a service can still read it after root renews it.
    let _ = fs::metadata(path).and_then(|old| copy_owner(&old, &file));
    inherit_owner(&unfinished);
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    fs::rename(unfinished, path)
}

fn io_error(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> CertificatesError {
    move |error| CertificatesError(format!("cannot {verb} {}: {error}", path.display()))
}

pub fn hash(bytes: &[u8]) -> String {
    STANDARD.encode(digest(&SHA256, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_daily_update_keeps_only_a_recent_certificate_that_is_still_right() {
        const HOUR_MS: i64 = 3_600_000;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("c");
        let file = path.join("server/server.pem");
        let now = Request::default().validity;
        let is_renewed = |hours: i64, hosts: &[&str]| {
            let request = Request {
                hosts: hosts.to_vec(),
                validity: Validity {
                    from_ms: now.from_ms + hours * HOUR_MS,
                    to_ms: now.to_ms + hours * HOUR_MS,
                },
                ..Request::default()
            };
            let before = fs::read(&file).ok();
            Directory::update_daily(&path, &request).unwrap();
            fs::read(&file).ok() != before
        };

        assert!(is_renewed(0, &[]));
        assert!(!is_renewed(23, &[]));
        assert!(is_renewed(24, &[]));
        assert!(is_renewed(0, &[]), "the clock was set back");
        assert!(is_renewed(0, &["kafka-1"]), "a host was added");
        assert!(!is_renewed(1, &["kafka-1"]));

        let request = Request {
            hosts: vec!["kafka-1"],
            validity: now,
            ..Request::default()
        };
        let other = Directory::update(&folder.path().join("other"), &request).unwrap();
        fs::copy(other.server_folder().join("server.pem"), &file).unwrap();
        assert!(is_renewed(1, &[]), "another CA has signed it");

        let revoked = fs::read(&file).unwrap();
        Directory::revoke_and_update(&path, &[NODE_USER], &request).unwrap();
        fs::write(&file, revoked).unwrap();
        assert!(is_renewed(2, &[]), "it was revoked");
    }

    #[test]
    fn client_files_list_the_services_of_all_nodes() {
        let folder = tempfile::tempdir().unwrap();
        let directory = Directory::update(&folder.path().join("c"), &Request::default()).unwrap();
        for (node, url) in [("1", "https://old"), ("2", "https://b"), ("1", "https://a")] {
            let services = [("sql".to_owned(), url.to_owned())].into();
            directory.set_services(node, services).unwrap();
        }

        let path = directory.user_folder(ADMIN).join("client.properties");
        let line = "\nottla.sql.url=https://a,https://b\n";
        assert!(fs::read_to_string(path).unwrap().ends_with(line));
    }
}
