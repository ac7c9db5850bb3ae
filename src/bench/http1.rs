//! A minimal HTTP/1.1 client: one request at a time, and only responses with a Content-Length. A
//! full client would account for much of the measured time.

use std::io::{self, ErrorKind, Write as _};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

const RESPONSE_BYTES_MAX: usize = 64 * 1024;

pub(super) struct HttpConnection<S = TcpStream> {
    stream: S,
    head: String,
    request: Vec<u8>,
    response: Vec<u8>,
}

pub(super) struct HttpResponse<'a> {
    pub(super) status: u16,
    pub(super) body: &'a [u8],
    /// True if the server closes the connection after this response, because it is shutting down.
    #[allow(
        dead_code,
        reason = "unused in benches/compare, which includes this file"
    )]
    pub(super) closes: bool,
}

#[derive(Debug, PartialEq, Eq)]
struct Head {
    status: u16,
    /// Offset of the body in the response.
    start: usize,
    length: usize,
    closes: bool,
}

impl HttpConnection {
    #[allow(dead_code, reason = "used only by benches/compare")]
    pub(super) async fn open(target: &str, api_key: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(target).await?;
        stream.set_nodelay(true)?;
        Ok(Self::over(stream, target, api_key))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> HttpConnection<S> {
    pub(super) fn over(stream: S, target: &str, api_key: &str) -> Self {
        let head = format!(
            "host: {target}\r\nauthorization: Bearer {api_key}\r\n\
             content-type: application/json\r\ncontent-length: "
        );
        Self {
            stream,
            head,
            request: Vec::with_capacity(1024),
            response: Vec::with_capacity(4096),
        }
    }

    /// Sends a POST with the extra header lines in `headers`. Drop the connection after an error.
    pub(super) async fn post(
        &mut self,
        path: &str,
        headers: &str,
        body: &[u8],
    ) -> io::Result<HttpResponse<'_>> {
        self.request.clear();
        write!(
            self.request,
            "POST {path} HTTP/1.1\r\n{headers}{}{}\r\n\r\n",
            self.head,
            body.len()
        )?;
        self.request.extend_from_slice(body);
        self.stream.write_all(&self.request).await?;
        self.response.clear();
        loop {
            if self.stream.read_buf(&mut self.response).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            if let Some(head) = parse(&self.response)? {
                let end = head.start + head.length;
                if end > RESPONSE_BYTES_MAX {
                    return Err(io::Error::new(
                        ErrorKind::InvalidData,
                        "the response is too large",
                    ));
                }
                while self.response.len() < end {
                    if self.stream.read_buf(&mut self.response).await? == 0 {
                        return Err(ErrorKind::UnexpectedEof.into());
                    }
                }
                return Ok(HttpResponse {
                    status: head.status,
                    body: &self.response[head.start..end],
                    closes: head.closes,
                });
            }
            if self.response.len() > RESPONSE_BYTES_MAX {
                return Err(io::Error::new(
                    ErrorKind::InvalidData,
                    "the response headers are too large",
                ));
            }
        }
    }
}

/// Parses the status line and headers of a response. Returns `None` if they are incomplete.
fn parse(response: &[u8]) -> io::Result<Option<Head>> {
    let invalid = |why: String| io::Error::new(ErrorKind::InvalidData, why);
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut head = httparse::Response::new(&mut headers);
    let start = match head
        .parse(response)
        .map_err(|error| invalid(error.to_string()))?
    {
        httparse::Status::Complete(start) => start,
        httparse::Status::Partial => return Ok(None),
    };
    let value = |name: &str| {
        let mut headers = head.headers.iter();
        let header = headers.find(|header| header.name.eq_ignore_ascii_case(name))?;
        std::str::from_utf8(header.value).ok()
    };
    let length = value("content-length").and_then(|length| length.parse().ok());
    Ok(Some(Head {
        status: head.code.unwrap_or_default(),
        start,
        length: length.ok_or_else(|| invalid("the response has no content-length".into()))?,
        closes: value("connection").is_some_and(|value| value.eq_ignore_ascii_case("close")),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_is_parsed_when_it_is_complete() {
        let response = b"HTTP/1.1 423 Locked\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}";
        for cut in 0..response.len() - 2 {
            assert_eq!(parse(&response[..cut]).unwrap(), None);
        }
        let head = Head {
            status: 423,
            start: response.len() - 2,
            length: 2,
            closes: true,
        };
        assert_eq!(parse(response).unwrap(), Some(head));
        assert!(parse(b"HTTP/1.1 200 OK\r\n\r\n").is_err());
    }
}
