//! The flags for a TLS client certificate.

use std::ffi::OsString;
use std::path::PathBuf;

use evermind_client::ClientCertificate;
use evermind_process::exit::Failure;

const CERT_FILE: &str = "EVERMIND_CERT_FILE";
const KEY_FILE: &str = "EVERMIND_KEY_FILE";
const HINT: &str = "set --cert-file or EVERMIND_CERT_FILE to a PEM certificate, and --key-file or EVERMIND_KEY_FILE to its private key";

#[derive(Debug, Clone, clap::Args)]
pub(super) struct CertificateArgs {
    #[arg(long, value_name = "FILE")]
    #[arg(
        help = "Client certificate (PEM) for a gateway that requires one [env: EVERMIND_CERT_FILE=]"
    )]
    cert_file: Option<PathBuf>,
    #[arg(long, value_name = "FILE")]
    #[arg(
        help = "Private key (PEM) of --cert-file [default: the key in that file] [env: EVERMIND_KEY_FILE=]"
    )]
    key_file: Option<PathBuf>,
}

impl CertificateArgs {
    /// Returns the file of the certificate and the file of its key, each with its variable.
    pub(super) fn files(
        &self,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> [(&'static str, Option<PathBuf>); 2] {
        [(CERT_FILE, &self.cert_file), (KEY_FILE, &self.key_file)]
            .map(|(name, flag)| (name, flag.clone().or(variable(name).map(PathBuf::from))))
    }

    pub(super) fn read(
        &self,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Option<ClientCertificate>, Failure> {
        let certificate = match self.files(variable).map(|(_, file)| file) {
            [None, None] => return Ok(None),
            [None, Some(_)] => Err("a private key is given without a certificate".to_owned()),
            [Some(file), key] => {
                ClientCertificate::from_files(&file, key.as_ref().unwrap_or(&file))
                    .map_err(|error| error.to_string())
            }
        };
        certificate
            .map(Some)
            .map_err(|why| Failure::usage(why).hint(HINT))
    }
}
