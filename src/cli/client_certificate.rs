//! The flags for a TLS client certificate.

use std::ffi::OsString;
use std::path::PathBuf;

use evermind_client::ClientCertificate;
use evermind_process::exit::Failure;
use evermind_text::path::shown;

use super::help;

const CERT_FILE: &str = "EVERMIND_CERT_FILE";
const KEY_FILE: &str = "EVERMIND_KEY_FILE";
const HINT: &str = "set --cert-file or EVERMIND_CERT_FILE to a PEM certificate, and --key-file or EVERMIND_KEY_FILE to its private key";

type Files = [(&'static str, Option<PathBuf>); 2];

#[derive(Debug, Clone, clap::Args)]
pub(super) struct CertificateArgs {
    #[arg(long, value_name = "FILE")]
    #[arg(
        long_help = "Client certificate (PEM) for a gateway that requires one [env: EVERMIND_CERT_FILE=]"
    )]
    #[arg(help = "Client certificate (PEM) for a gateway")]
    #[arg(help_heading = help::CONNECTION)]
    cert_file: Option<PathBuf>,
    #[arg(long, value_name = "FILE")]
    #[arg(
        long_help = "Private key (PEM) of --cert-file [default: the key in that file] [env: EVERMIND_KEY_FILE=]"
    )]
    #[arg(help = "Private key (PEM) of --cert-file")]
    #[arg(help_heading = help::CONNECTION)]
    key_file: Option<PathBuf>,
}

impl CertificateArgs {
    /// Returns the file of the certificate and the file of its key, each with its variable.
    fn files(&self, variable: impl Fn(&str) -> Option<OsString>) -> Files {
        [(CERT_FILE, &self.cert_file), (KEY_FILE, &self.key_file)]
            .map(|(name, flag)| (name, flag.clone().or(variable(name).map(PathBuf::from))))
    }

    /// Works like [`Self::files`], but refuses a pipe, which child processes would find empty.
    pub(super) fn files_for_children(
        &self,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Files, Failure> {
        let mut files = self.files(variable);
        // The client libraries need both variables, even for one file.
        let [(_, certificate), (_, key)] = &mut files;
        if key.is_none() {
            key.clone_from(certificate);
        }
        let mut paths = files.iter().filter_map(|(_, file)| file.as_ref());
        if let Some(path) = paths.find(|path| !path.is_file()) {
            let path = shown(path);
            let why = format!("{path} is not a regular file, so the command cannot read it again");
            let hint = "save the client certificate and its key in files, and pass those as --cert-file and --key-file";
            return Err(Failure::usage(why).hint(hint));
        }
        Ok(files)
    }

    pub(super) fn read(
        &self,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Option<ClientCertificate>, Failure> {
        let certificate = match self.files(variable).map(|(_, file)| file) {
            [None, None] => return Ok(None),
            [None, Some(_)] => Err("a private key is given without a certificate".to_owned()),
            [Some(file), key] => {
                let mut names = format!("--cert-file {}", shown(&file));
                if let Some(key) = &key {
                    names = format!("{names} with --key-file {}", shown(key));
                }
                ClientCertificate::from_files(&file, key.as_ref().unwrap_or(&file))
                    .map_err(|error| format!("cannot use {names}: {error}"))
            }
        };
        certificate
            .map(Some)
            .map_err(|why| Failure::usage(why).hint(HINT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(cert_file: PathBuf) -> CertificateArgs {
        CertificateArgs {
            cert_file: Some(cert_file),
            key_file: None,
        }
    }

    #[test]
    fn the_error_names_the_file_and_its_fault() {
        let generate = || rcgen::generate_simple_self_signed(["me".to_owned()]).unwrap();
        let (certificate, key) = (generate().cert, generate().signing_key);
        let file = tempfile::NamedTempFile::new().unwrap();
        for (pem, fault) in [
            (key.serialize_pem(), "no certificate"),
            (certificate.pem(), "no unencrypted private key"),
            (certificate.pem() + &key.serialize_pem(), "key is not the"),
        ] {
            std::fs::write(&file, pem).unwrap();
            let failure = args(file.path().into()).read(|_| None).unwrap_err();
            let name = format!("--cert-file {}", file.path().display());
            assert!(failure.message.contains(&name), "{failure:?}");
            assert!(failure.message.contains(fault), "{failure:?}");
        }
    }

    #[test]
    fn a_pipe_is_not_passed_to_children() {
        let dir = tempfile::tempdir().unwrap();
        let (file, pipe) = (dir.path().join("file"), dir.path().join("pipe"));
        std::fs::write(&file, "").unwrap();
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert!(args(file.clone()).files_for_children(|_| None).is_ok());
        assert!(args(pipe.clone()).files_for_children(|_| None).is_err());
        let key = |_: &str| Some(pipe.clone().into());
        assert!(args(file).files_for_children(key).is_err());
    }
}
