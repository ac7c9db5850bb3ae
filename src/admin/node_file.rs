//! The file that all nodes of a cluster share: its first version, and the rotation of its secrets.

use std::io::{self, Write as _};
use std::path::Path;

use data_encoding::HEXLOWER;
use evermind_process::exit::Failure;
use evermind_process::runtime::no_randomness;
use evermind_server::tls::{Certificate, CertifiedKey, Issuer, new_authority};
use serde::Deserialize;
use tempfile::NamedTempFile;
use toml::Spanned;

use crate::cli::contexts::from_toml;

/// A new file, and the credentials that belong to it.
pub(super) struct NewFile {
    pub(super) text: String,
    pub(super) admin_token: String,
    /// The CA certificate, as PEM.
    pub(super) ca: String,
}

/// Creates the text of a file with a new CA, cluster secret and admin token.
pub(super) fn create(
    seeds: &[String],
    tls_names: &[String],
    redis_port: Option<u16>,
) -> Result<NewFile, Failure> {
    let (admin_token, secret) = (random_hex()?, random_hex()?);
    let hash = HEXLOWER.encode(&evermind_api::hash(admin_token.as_bytes()).0);
    let CertifiedKey { certificate, key } = authority()?;
    let redis = redis_port.map_or_else(String::new, |port| {
        format!("\n# Redis lock clients, on all interfaces.\nredis-listen = \"[::]:{port}\"\n")
    });
    let text = format!(
        r#"# The settings of an Evermind node: the same file on every machine. Keep it private, because
# anyone who reads it can act as a node. Each key is a flag of `evermind serve` without its dashes.
# Flags and EVERMIND_ variables override this file.

# The nodes that a starting node asks for its cluster.
seeds = {seeds:?}
data-dir = "/var/lib/evermind"
{redis}
# More names for the nodes' certificates, such as the name of a load balancer.
tls-names = {tls_names:?}

# The SHA-256 of each admin token, after the operator's name for the audit log.
admin-token-hash = ["admin sha256:{hash}"]

# The nodes authenticate each other with this secret, and each issues its own certificate from this
# CA. `evermind tls rotate` replaces both.
cluster-secret = "{secret}"
ca-cert = """
{certificate}"""
ca-key = """
{key}"""
"#
    );
    Ok(NewFile {
        text,
        admin_token,
        ca: certificate,
    })
}

/// The settings that a rotation changes, with their positions in the file.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Secrets {
    cluster_secret: Option<Spanned<String>>,
    ca_cert: Option<Spanned<String>>,
    ca_key: Option<Spanned<String>>,
}

/// The file after one step of a rotation.
pub(super) struct Rotated {
    /// The step that was taken, 1 to 3.
    pub(super) step: u8,
    pub(super) text: String,
    /// The CA that issued the nodes' certificates before the step.
    pub(super) signer: Certificate,
    /// The trusted CA certificates after the step, as PEM.
    pub(super) ca: String,
}

/// Takes the next step of a rotation, and keeps the rest of the text as it is. Nodes use the first
/// secret and the first key, and accept all secrets and all CAs, so nodes that are one step apart
/// accept each other:
///
/// | after step | `cluster-secret` | `ca-key` | `ca-cert` |
/// | --- | --- | --- | --- |
/// | 1 | old, new | old, new | new, old |
/// | 2 | new, old | new | new, old |
/// | 3 | new | new | new |
pub(super) fn rotate(text: &str, source: &str) -> Result<Rotated, Failure> {
    let invalid = |why: &str| {
        Failure::usage(format!("{source}: {why}")).hint(
            "use the file that `evermind init` wrote, as the last `evermind tls rotate` left it",
        )
    };
    let found: Secrets = from_toml(text, source)?;
    let (Some(secret), Some(ca), Some(key)) = (found.cluster_secret, found.ca_cert, found.ca_key)
    else {
        return Err(invalid("cluster-secret, ca-cert or ca-key is missing"));
    };
    let issuer = Issuer::read(ca.get_ref(), key.get_ref()).map_err(|why| invalid(&why))?;
    let secrets: Vec<&str> = secret.get_ref().trim().lines().map(str::trim).collect();
    let trusted = pem_blocks(ca.get_ref(), "CERTIFICATE");
    let keys = pem_blocks(key.get_ref(), "PRIVATE KEY");
    let (step, new_secret, new_ca, new_key) = match (&secrets[..], &trusted[..], &keys[..]) {
        ([old], _, [old_key]) => {
            let new = authority()?;
            let secrets = format!("{old}\n{}\n", random_hex()?);
            let keys = format!("{old_key}{}", new.key);
            (1, secrets, new.certificate + &trusted.concat(), keys)
        }
        ([old, new], _, [_, new_key]) => (
            2,
            format!("{new}\n{old}\n"),
            trusted.concat(),
            new_key.clone(),
        ),
        ([new, _], [new_ca, _, ..], [key]) => (3, (*new).to_owned(), new_ca.clone(), key.clone()),
        _ => {
            return Err(invalid(
                "cluster-secret and the CA are at different steps of a rotation",
            ));
        }
    };
    Issuer::read(&new_ca, &new_key).map_err(|why| invalid(&why))?;
    let mut changes = [(&secret, &new_secret), (&ca, &new_ca), (&key, &new_key)];
    // From the end, so that the earlier positions stay valid.
    changes.sort_by_key(|(old, _)| std::cmp::Reverse(old.span().start));
    let mut text = text.to_owned();
    for (old, new) in changes {
        text.replace_range(old.span(), &toml::Value::from(new.as_str()).to_string());
    }
    Ok(Rotated {
        step,
        text,
        signer: issuer.certificate,
        ca: new_ca,
    })
}

/// Returns the PEM blocks whose label ends with `label`, each with a final line break.
fn pem_blocks(text: &str, label: &str) -> Vec<String> {
    let end = format!("{label}-----");
    let blocks = text.split("-----BEGIN").skip(1).filter_map(|block| {
        let (body, _) = block.rsplit_once(&end)?;
        Some(format!("-----BEGIN{body}{end}\n"))
    });
    blocks.collect()
}

fn authority() -> Result<CertifiedKey, Failure> {
    // The suffix tells the two CAs of a rotation apart.
    new_authority(&format!("Evermind CA {}", &random_hex()?[..8]))
}

/// Returns 256 random bits.
fn random_hex() -> Result<String, Failure> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(no_randomness)?;
    Ok(HEXLOWER.encode(&bytes))
}

/// Writes `text` durably to a temporary file with mode 0600, in the directory of `path`.
pub(super) fn stage(path: &Path, text: &str) -> io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new_in(directory(path))?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    Ok(file)
}

/// Makes the renaming of a staged file to `path` durable.
pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    std::fs::File::open(directory(path))?.sync_all()
}

fn directory(path: &Path) -> &Path {
    let parent = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the secrets that a node with this file accepts, and its CA.
    fn node(text: &str) -> (Vec<String>, Issuer) {
        let found: Secrets = from_toml(text, "test").unwrap();
        let [secrets, ca, key] = [found.cluster_secret, found.ca_cert, found.ca_key]
            .map(|value| value.unwrap().into_inner());
        let secrets = secrets.lines().map(str::to_owned).collect();
        (secrets, Issuer::read(&ca, &key).unwrap())
    }

    fn accepts(text: &str, other: &str) -> (bool, bool) {
        let ((secrets, issuer), (used, signer)) = (node(text), node(other));
        let trusted = evermind_server::tls::certificates(issuer.authorities.as_bytes()).unwrap();
        let mut trusted = trusted.iter().map(Certificate::read);
        let is_trusted = trusted.any(|found| found.unwrap() == signer.certificate);
        (secrets.contains(&used[0]), is_trusted)
    }

    #[test]
    fn nodes_one_step_apart_accept_each_other_and_the_last_step_refuses_the_old_file() {
        let first = create(&["a".to_owned()], &[], None).unwrap().text + "region = 'x' # kept\n";
        let mut text = first.clone();
        for step in [1, 2, 3, 1, 2, 3] {
            let next = rotate(&text, "test").unwrap();
            assert_eq!(next.step, step);
            assert_eq!(
                [accepts(&text, &next.text), accepts(&next.text, &text)],
                [(true, true); 2]
            );
            text = next.text;
            assert!(step != 3 || accepts(&text, &first) == (false, false));
        }
        assert_eq!(text.lines().count(), first.lines().count());
        assert!(text.starts_with("# The settings") && text.ends_with("# kept\n"));
    }

    #[test]
    fn a_file_without_a_ca_or_in_an_unknown_state_is_refused() {
        let text = create(&[], &[], None).unwrap().text;
        let two = text.replace("cluster-secret = \"", "cluster-secret = \"another\\n");
        for (text, why) in [("seeds = []", "is missing"), (&two, "different steps")] {
            assert!(rotate(text, "test").err().unwrap().message.contains(why));
        }
    }
}
