//! S3-compatible object storage. The `AWS_*` variables configure the endpoint and the credentials.

mod error;
mod redact;
mod transport;

use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_storage::state_machine::{BackupFile, SNAPSHOT_BYTES_MAX};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::path::Path as Key;
use object_store::{
    GetOptions, MultipartUpload, ObjectStore as _, ObjectStoreExt as _, RetryConfig,
};
use tokio::runtime::Runtime;

use self::error::failed;
use self::transport::Connector;

/// The most bytes that one request transfers. S3 requires at least 5 MiB for a part of an upload.
const PART_BYTES: usize = 8 << 20;
const RETRIES_MAX: usize = 2;
/// Timeout of a listing with all its pages.
const LIST_TIMEOUT: Duration = Duration::from_mins(2);

/// A client for one bucket. Each request is tried up to 3 times, for `AWS_TIMEOUT` (30 s) each.
pub struct Bucket {
    s3: AmazonS3,
    runtime: Runtime,
}

/// Splits `s3://BUCKET/KEY`. Returns `None` for a path in the file system.
pub(super) fn parse(url: &Path) -> Result<Option<(&str, Key)>, Failure> {
    let parts = url.to_str().and_then(|url| url.split_once("://"));
    let Some((scheme, rest)) = parts.filter(|(scheme, _)| !scheme.contains('/')) else {
        return Ok(None);
    };
    let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
    let is_name = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    match Key::parse(key) {
        Ok(key) if scheme == "s3" && !bucket.is_empty() && bucket.chars().all(is_name) => {
            Ok(Some((bucket, key)))
        }
        // The URL is not quoted, because it may contain credentials.
        _ => Err(Failure::usage("the URL of a backup must be s3://BUCKET/PATH").hint(
            "set the server in AWS_ENDPOINT_URL, and the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        )),
    }
}

fn key(url: &Path) -> Result<Key, Failure> {
    Ok(parse(url)?.map_or_default(|(_, key)| key))
}

/// Returns the key of a URL that must name one object.
pub(super) fn object_key(url: &Path) -> Result<Key, Failure> {
    let key = key(url)?;
    if key.as_ref().is_empty() || url.to_string_lossy().ends_with('/') {
        let url = url.display();
        return Err(
            Failure::usage(format!("{url} does not name a file")).hint(format!(
                "add a file name; `evermind backup list {url}` shows the existing backups"
            )),
        );
    }
    Ok(key)
}

/// Returns a builder with those of the `AWS_*` `variables` that `object_store` knows.
fn builder(variables: &[(String, String)]) -> AmazonS3Builder {
    let known = variables
        .iter()
        .filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value)));
    known.fold(AmazonS3Builder::new(), |s3, (key, value)| {
        s3.with_config(key, value)
    })
}

impl Bucket {
    /// Returns a client for the bucket of `url`, or `None` if `url` is a path in the file system.
    /// Sends no request. Fails if the URL or an `AWS_*` variable is invalid.
    pub fn of(url: &Path) -> Result<Option<Self>, Failure> {
        let Some((name, _)) = parse(url)? else {
            return Ok(None);
        };
        let mut s3 = builder(&error::check_variables(std::env::vars_os())?);
        // A bucket with Object Lock refuses an upload without a checksum. The AWS SDKs send one too,
        // unless this variable turns it off for a server that does not support it.
        let calculation = std::env::var("AWS_REQUEST_CHECKSUM_CALCULATION").unwrap_or_default();
        if !calculation.eq_ignore_ascii_case("when_required")
            && s3.get_config_value(&AmazonS3ConfigKey::Checksum).is_none()
        {
            s3 = s3.with_checksum_algorithm(Checksum::SHA256);
        }
        let s3 = s3
            .with_bucket_name(name)
            .with_http_connector(Connector::from_env()?)
            // Not every server implements DeleteObjects.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig {
                max_retries: RETRIES_MAX,
                ..RetryConfig::default()
            })
            .build();
        Ok(Some(Self {
            s3: s3.map_err(|error| failed("use", url, &error))?,
            runtime: single_threaded()?,
        }))
    }

    /// Reads an object of up to 8 GiB into memory. Fails if it is missing or a request fails.
    pub fn download(&self, url: &Path) -> Result<Vec<u8>, Failure> {
        let key = object_key(url)?;
        let read = |range| {
            let read = self.read(&key, range);
            read.map_err(|error| failed("read", url, &error))
        };
        // The response to HEAD would have the size too, but not the reason for an error.
        let (_, size) = read(0..1)?;
        if size > SNAPSHOT_BYTES_MAX {
            let error = io::Error::other("it is larger than any backup");
            return Err(failed("read", url, &error));
        }
        let mut all = Vec::new();
        for start in (0..size).step_by(PART_BYTES) {
            let (part, _) = read(start..size.min(start + PART_BYTES as u64))?;
            all.extend_from_slice(&part);
        }
        Ok(all)
    }

    /// Returns the first `bytes` bytes of an object that has at least as many. The inner error
    /// concerns only this object: it was deleted, is archived, or is encrypted with another key.
    pub(super) fn read_start(&self, url: &Path, bytes: u64) -> Result<io::Result<Bytes>, Failure> {
        match self.read(&object_key(url)?, 0..bytes) {
            Ok((start, _)) => Ok(Ok(start)),
            Err(error) if error::concerns_one_object(&error) => {
                Ok(Err(io::Error::other(failed("read", url, &error).message)))
            }
            Err(error) => Err(failed("read", url, &error)),
        }
    }

    /// Returns a range of an object, and the object's size. The range must end within the object,
    /// because some servers otherwise respond with the whole object.
    fn read(&self, key: &Key, range: Range<u64>) -> object_store::Result<(Bytes, u64)> {
        let options = GetOptions::new().with_range(Some(range));
        self.runtime.block_on(async {
            let response = self.s3.get_opts(key, options).await?;
            let size = response.meta.size;
            Ok((response.bytes().await?, size))
        })
    }

    /// Stores a backup. The object appears, or is replaced, only when all its bytes have arrived.
    pub(super) fn upload(&self, url: &Path, backup: &BackupFile) -> Result<(), Failure> {
        let key = object_key(url)?;
        let uploaded = self.runtime.block_on(async {
            let mut parts = backup.chunks(PART_BYTES)?;
            if backup.bytes()? <= PART_BYTES as u64 {
                let whole = parts.next().transpose()?.unwrap_or_default();
                self.s3.put(&key, whole.into()).await?;
                return Ok(());
            }
            let mut upload = self.s3.put_multipart(&key).await?;
            let sent = send_parts(&mut *upload, parts).await;
            if sent.is_err() {
                // If this fails too, the parts remain until a lifecycle rule removes them.
                let _ = upload.abort().await;
            }
            sent
        });
        uploaded.map_err(|error| failed("upload", url, &error))
    }

    /// Returns the name, size and upload time of each object directly below the prefix `url`.
    pub(super) fn list(&self, url: &Path) -> Result<Vec<(String, u64, SystemTime)>, Failure> {
        let prefix = key(url)?;
        let listed = self.runtime.block_on(async {
            tokio::time::timeout(LIST_TIMEOUT, self.s3.list_with_delimiter(Some(&prefix))).await
        });
        let listed = listed.map_err(|error| failed("list", url, &error))?;
        let objects = listed.map_err(|error| failed("list", url, &error))?.objects;
        let named = objects.into_iter().filter_map(|object| {
            let name = object.location.filename()?.to_owned();
            Some((name, object.size, object.last_modified.into()))
        });
        Ok(named.collect())
    }

    pub(super) fn delete(&self, url: &Path) -> Result<(), Failure> {
        let deleted = self.runtime.block_on(self.s3.delete(&object_key(url)?));
        deleted.map_err(|error| failed("delete", url, &error))
    }
}

async fn send_parts(
    upload: &mut dyn MultipartUpload,
    parts: impl Iterator<Item = io::Result<Vec<u8>>>,
) -> io::Result<()> {
    for part in parts {
        upload.put_part(part?.into()).await?;
    }
    upload.complete().await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_never_taken_for_a_path() {
        let split = |url: &'static str| parse(Path::new(url));
        assert_eq!(split("s3://b/p/q/"), Ok(Some(("b", Key::from("p/q")))));
        assert_eq!(split("s3://b"), Ok(Some(("b", Key::default()))));
        for path in ["s3", "/backups", "./s3://b"] {
            assert_eq!(split(path), Ok(None));
        }
        for url in [
            "s3://",
            "s3:///p",
            "gs://b",
            "https://host/b",
            "s3://id:secret@b",
            "s3://b/../p",
        ] {
            assert!(!split(url).unwrap_err().message.contains("secret"), "{url}");
        }
        for prefix in ["s3://b", "s3://b/", "s3://b/p/"] {
            assert!(object_key(Path::new(prefix)).is_err(), "{prefix}");
        }
    }
}
