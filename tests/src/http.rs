//! A raw HTTP/1.1 client: sends exactly the bytes of the test, parses responses, and keeps connections open.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use rustls::{ClientConnection, Stream};

use crate::wait::{excerpt, observe};
use crate::{PATIENCE, TlsClient};

/// The address (host and port) and the path of a URL.
pub fn address_of(url: &str) -> (&str, &str) {
    let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
    let rest = rest.unwrap_or_else(|| panic!("{url} is not an http URL"));
    rest.find('/').map_or((rest, "/"), |slash| rest.split_at(slash))
}

/// The status line and headers of a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// The status.
    pub status: u16,
    /// Names in lower case, in the order of the response.
    pub headers: Vec<(String, String)>,
}

impl Head {
    /// The value of a header; `name` is in lower case.
    ///
    /// # Panics
    /// If the response has the header more than once.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut values = self.headers.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let first = values.next();
        assert!(values.next().is_none(), "{name} came more than once: {self:?}");
        first
    }

    fn parse(text: &str) -> io::Result<Head> {
        let mut lines = text.split("\r\n");
        let status_line = lines.next().unwrap_or_default();
        let status = status_line.strip_prefix("HTTP/1.1 ").and_then(|rest| rest.get(..3)?.parse().ok());
        let header = |line: &str| {
            let (name, value) = line.split_once(':')?;
            Some((name.to_ascii_lowercase(), value.trim_matches([' ', '\t']).to_owned()))
        };
        let headers = lines.map(header).collect::<Option<_>>();
        match (status, headers) {
            (Some(status), Some(headers)) => Ok(Head { status, headers }),
            _ => Err(malformed(text)),
        }
    }
}

/// A complete response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// The status.
    pub status: u16,
    /// Status and headers.
    pub head: Head,
    /// The body after decoding its transfer encoding.
    pub body: Vec<u8>,
}

impl Response {
    /// See [`Head::header`].
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.header(name)
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body of a success, as JSON.
    ///
    /// # Panics
    /// After another status, or without JSON.
    #[track_caller]
    pub fn json(&self) -> serde_json::Value {
        assert!((200..300).contains(&self.status), "{}: {}", self.status, self.text());
        serde_json::from_slice(&self.body).expect("JSON")
    }

    /// Whether the body is an error with this code; see `docs/reference/errors.md`.
    pub fn has_code(&self, code: &str) -> bool {
        self.text().starts_with(&format!("{{\"error\":{{\"code\":\"{code}\","))
    }
}

/// An incremental parser of responses. Does no I/O.
#[derive(Debug, Default)]
pub struct Decoder {
    input: Vec<u8>,
    rest: Option<Rest>,
}

/// What remains of a body.
#[derive(Debug)]
enum Rest {
    Bytes(usize),
    /// Bytes of the current chunk; 0 if the next chunk starts.
    Chunk(usize),
    UntilEnd,
    Nothing,
}

impl Decoder {
    /// Adds received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// Received bytes that are not parsed yet.
    pub fn pending(&self) -> &[u8] {
        &self.input
    }

    /// The next head, once it is complete. Its body follows. `to_head`: the response answers a HEAD request.
    ///
    /// # Errors
    /// If the response is not HTTP/1.1.
    pub fn head(&mut self, to_head: bool) -> io::Result<Option<Head>> {
        let Some(end) = self.input.windows(4).position(|window| window == b"\r\n\r\n") else { return Ok(None) };
        let bytes: Vec<u8> = self.input.drain(..end + 4).collect();
        let head = Head::parse(&String::from_utf8_lossy(&bytes[..end]))?;
        let length = head.header("content-length").map(str::parse);
        let rest = match (head.header("transfer-encoding"), length) {
            _ if to_head || head.status < 200 || matches!(head.status, 204 | 304) => Rest::Nothing,
            (Some("chunked"), None) => Rest::Chunk(0),
            (None, Some(Ok(length))) => Rest::Bytes(length),
            (None, None) => Rest::UntilEnd,
            _ => return Err(malformed("contradicting lengths")),
        };
        self.rest = Some(rest);
        Ok(Some(head))
    }

    /// The received part of the body, and whether the body is complete.
    ///
    /// # Errors
    /// If chunks are malformed.
    pub fn body(&mut self) -> io::Result<(Vec<u8>, bool)> {
        let mut body = Vec::new();
        loop {
            match self.rest {
                None | Some(Rest::Nothing) => return Ok((body, true)),
                Some(Rest::UntilEnd) => {
                    body.append(&mut self.input);
                    return Ok((body, false));
                }
                Some(Rest::Bytes(ref mut left)) => {
                    let taken = (*left).min(self.input.len());
                    *left -= taken;
                    // `extend` would copy byte by byte, because tests are not optimised.
                    body.extend_from_slice(&self.input[..taken]);
                    self.input.drain(..taken);
                    return Ok((body, *left == 0));
                }
                Some(Rest::Chunk(0)) => {
                    let Some(end) = self.input.windows(2).position(|window| window == b"\r\n") else {
                        return Ok((body, false));
                    };
                    let line = String::from_utf8_lossy(&self.input[..end]).into_owned();
                    let size = usize::from_str_radix(&line, 16).map_err(|_| malformed(&line))?;
                    if size == 0 && self.input.len() < end + 4 {
                        return Ok((body, false));
                    }
                    // An empty line follows the last chunk: the server sends no trailers.
                    self.input.drain(..end + if size == 0 { 4 } else { 2 });
                    self.rest = Some(if size == 0 { Rest::Nothing } else { Rest::Chunk(size + 2) });
                }
                Some(Rest::Chunk(left)) => {
                    if self.input.is_empty() {
                        return Ok((body, false));
                    }
                    let taken = left.min(self.input.len());
                    let data = taken.min(left.saturating_sub(2));
                    body.extend_from_slice(&self.input[..data]);
                    self.input.drain(..taken);
                    self.rest = Some(Rest::Chunk(left - taken));
                }
            }
        }
    }
}

/// A connection on which the test controls every byte. Reads time out after [`PATIENCE`].
#[derive(Debug)]
pub struct Http {
    stream: TcpStream,
    /// Encrypts what is sent on the stream, after [`Http::encrypt`].
    tls: Option<Box<ClientConnection>>,
    host: String,
    decoder: Decoder,
}

impl Http {
    /// Connects to the address of a URL, without TLS.
    ///
    /// # Panics
    /// If the connection is refused.
    pub fn connect(url: &str) -> Http {
        Http::try_connect(url).unwrap_or_else(|error| panic!("no connection to {url}: {error}"))
    }

    /// The same for a server that may be down.
    ///
    /// # Errors
    /// If the connection is refused.
    pub fn try_connect(url: &str) -> io::Result<Http> {
        let (host, _) = address_of(url);
        let stream = TcpStream::connect(host)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_nodelay(true)?;
        Ok(Http { stream, tls: None, host: host.to_owned(), decoder: Decoder::default() })
    }

    /// Performs a TLS handshake. Everything that follows is encrypted.
    ///
    /// # Errors
    /// If the server refuses the handshake, or its certificate is not accepted.
    pub fn encrypt(mut self, client: &TlsClient) -> io::Result<Http> {
        let (host, _port) = self.host.rsplit_once(':').expect("host and port");
        self.tls = Some(Box::new(client.handshake(host, &mut self.stream)?));
        Ok(self)
    }

    /// Waits this long for each read, for a response that takes more work than [`PATIENCE`] allows.
    ///
    /// # Panics
    /// If the time is zero.
    #[must_use]
    pub fn with_patience(self, time: Duration) -> Http {
        self.stream.set_read_timeout(Some(time)).expect("a timeout");
        self
    }

    /// Ends the direction to the server.
    ///
    /// # Errors
    /// If the connection is broken.
    pub fn finish_sending(&mut self) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
            while tls.wants_write() {
                tls.write_tls(&mut self.stream)?;
            }
        }
        self.stream.shutdown(Shutdown::Write)
    }

    /// Sends raw bytes.
    ///
    /// # Panics
    /// If the connection is broken: then use [`Http::try_send`].
    pub fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.try_send(bytes).expect("bytes can be sent");
    }

    /// Sends raw bytes.
    ///
    /// # Errors
    /// If the connection is broken.
    pub fn try_send(&mut self, bytes: impl AsRef<[u8]>) -> io::Result<()> {
        match &mut self.tls {
            None => self.stream.write_all(bytes.as_ref()),
            Some(tls) => {
                let mut stream = Stream::new(&mut **tls, &mut self.stream);
                stream.write_all(bytes.as_ref())?;
                stream.flush()
            }
        }
    }

    /// Sends a well-formed request and returns the response. Keeps the connection open.
    pub fn request(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Response {
        self.send_request(method, path, headers, body);
        let response = self.response(method == "HEAD");
        observe(|| format!("{method} {}{path}: {} {}", self.host, response.status, excerpt(&response.body)));
        response
    }

    /// Sends a well-formed request without waiting for the response.
    pub fn send_request(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: impl AsRef<[u8]>) {
        let body = body.as_ref();
        let mut request = format!("{method} {path} HTTP/1.1\r\nHost: {}\r\n", self.host);
        for (name, value) in headers {
            request.push_str(&format!("{name}: {value}\r\n"));
        }
        if !body.is_empty() || matches!(method, "POST" | "PUT") {
            request.push_str(&format!("Content-Length: {}\r\n", body.len()));
        }
        request.push_str("\r\n");
        let mut bytes = request.into_bytes();
        bytes.extend_from_slice(body);
        self.send(bytes);
    }

    /// The next response on this connection. `to_head`: it answers a HEAD request.
    ///
    /// # Panics
    /// If the connection ends before: then use [`Http::try_response`].
    pub fn response(&mut self, to_head: bool) -> Response {
        self.try_response(to_head).unwrap_or_else(|error| panic!("no response: {error}"))
    }

    /// The next response on this connection. `to_head`: it answers a HEAD request.
    ///
    /// # Errors
    /// [`ErrorKind::UnexpectedEof`] if the connection ends before the response is complete.
    pub fn try_response(&mut self, to_head: bool) -> io::Result<Response> {
        let head = self.try_head(to_head)?;
        let mut body = Vec::new();
        loop {
            let (part, complete) = self.decoder.body()?;
            body.extend(part);
            if complete {
                break;
            }
            if self.fill()? == 0 {
                let until_end = matches!(self.decoder.rest, Some(Rest::UntilEnd));
                if until_end {
                    break;
                }
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(Response { status: head.status, head, body })
    }

    /// The head of the next response. Read the body with [`Http::body_part`].
    ///
    /// # Errors
    /// [`ErrorKind::UnexpectedEof`] if the connection ends before.
    pub fn try_head(&mut self, to_head: bool) -> io::Result<Head> {
        loop {
            if let Some(head) = self.decoder.head(to_head)? {
                return Ok(head);
            }
            if self.fill()? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// The next part of the body; `None` at the end.
    ///
    /// # Errors
    /// [`ErrorKind::UnexpectedEof`] if the connection ends before the body is complete.
    pub fn body_part(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            let (part, complete) = self.decoder.body()?;
            if !part.is_empty() {
                return Ok(Some(part));
            }
            if complete {
                return Ok(None);
            }
            if self.fill()? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Waits until the server closes the connection. Returns the remaining bytes.
    ///
    /// # Errors
    /// If the connection stays open or is reset.
    pub fn read_to_end(&mut self) -> io::Result<Vec<u8>> {
        while self.fill()? > 0 {}
        Ok(std::mem::take(&mut self.decoder.input))
    }

    fn fill(&mut self) -> io::Result<usize> {
        let mut buffer = [0; 64 << 10];
        let count = match &mut self.tls {
            None => self.stream.read(&mut buffer)?,
            Some(tls) => Stream::new(&mut **tls, &mut self.stream).read(&mut buffer)?,
        };
        self.decoder.push(&buffer[..count]);
        Ok(count)
    }
}

fn malformed(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("not HTTP/1.1: {what:?}"))
}

#[cfg(test)]
mod tests;
