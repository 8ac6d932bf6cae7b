//! A row of the table: a request, byte by byte, and its expected response. Sends nothing.

/// As a status: the connection closes without an HTTP/1.1 response.
pub(crate) const NO_ANSWER: u16 = 0;
/// As a code: the response is not an error of the dialect, but a success, or an error of the HTTP library, which
/// could not parse the request.
pub(crate) const NO_CODE: &str = "-";

/// A request and its expected response.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) what: String,
    pub(crate) request: Request,
    pub(crate) status: u16,
    pub(crate) code: &'static str,
    pub(crate) closes: bool,
    /// Expected headers that clients rely on.
    pub(crate) headers: Vec<(&'static str, String)>,
}

/// A request and the expected status and code. The connection stays open.
pub(crate) fn row(what: impl Into<String>, request: Request, status: u16, code: &'static str) -> Row {
    Row { what: what.into(), request, status, code, closes: false, headers: Vec::new() }
}

impl Row {
    /// The server closes the connection, because the start of the next request is unknown or too far away.
    pub(crate) fn closes(self) -> Row {
        Row { closes: true, ..self }
    }

    /// The response has this header.
    pub(crate) fn telling(mut self, name: &'static str, value: impl Into<String>) -> Row {
        self.headers.push((name, value.into()));
        self
    }
}

/// A request as bytes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Request {
    head: Vec<u8>,
    body: Vec<u8>,
    is_raw: bool,
    body_is_late: bool,
    /// The client closes its direction after the request.
    pub(crate) half_closes: bool,
    /// Sends the request to the operations listener of the gateway.
    pub(crate) to_operations: bool,
}

/// A well-formed request without headers other than `Host`.
pub(crate) fn ask(method: &str, target: impl AsRef<str>) -> Request {
    let head = format!("{method} {} HTTP/1.1\r\nHost: 127.0.0.1\r\n", target.as_ref());
    Request { head: head.into(), ..Request::default() }
}

/// Arbitrary bytes.
pub(crate) fn raw(bytes: impl AsRef<[u8]>) -> Request {
    Request { head: bytes.as_ref().to_vec(), is_raw: true, ..Request::default() }
}

impl Request {
    /// Adds a header line.
    pub(crate) fn with(mut self, line: impl AsRef<[u8]>) -> Request {
        self.head.extend_from_slice(line.as_ref());
        self.head.extend_from_slice(b"\r\n");
        self
    }

    /// Adds a body with its length.
    pub(crate) fn body(self, body: impl AsRef<[u8]>) -> Request {
        let length = format!("Content-Length: {}", body.as_ref().len());
        Request { body: body.as_ref().to_vec(), ..self }.with(length)
    }

    /// Adds chunks, valid or not.
    pub(crate) fn chunked(self, chunks: impl AsRef<[u8]>) -> Request {
        Request { body: chunks.as_ref().to_vec(), ..self }.with("Transfer-Encoding: chunked")
    }

    /// Adds bytes after the head, which does not announce them.
    pub(crate) fn followed_by(self, bytes: impl AsRef<[u8]>) -> Request {
        Request { body: bytes.as_ref().to_vec(), ..self }
    }

    /// Sends the body a moment after the head.
    pub(crate) fn late(self) -> Request {
        Request { body_is_late: true, ..self }
    }

    /// Closes the client's direction afterwards.
    pub(crate) fn half_close(self) -> Request {
        Request { half_closes: true, ..self }
    }

    /// Sends the request to the operations listener of the gateway.
    pub(crate) fn operations(self) -> Request {
        Request { to_operations: true, ..self }
    }

    /// Whether the response has no body because the method is HEAD.
    pub(crate) fn is_head(&self) -> bool {
        self.head.starts_with(b"HEAD ")
    }

    /// The packets of the request.
    pub(crate) fn packets(&self) -> Vec<Vec<u8>> {
        if self.is_raw {
            return vec![self.head.clone()];
        }
        let head = [&self.head[..], b"\r\n"].concat();
        match self.body_is_late {
            true => vec![head, self.body.clone()],
            false => vec![[head, self.body.clone()].concat()],
        }
    }

    /// The start of the request, for messages.
    pub(crate) fn summary(&self) -> String {
        const SHOWN: usize = 160;
        let text = String::from_utf8_lossy(&self.head[..self.head.len().min(SHOWN)]);
        let dots = if self.head.len() > SHOWN { "..." } else { "" };
        format!("{}{dots}", text.escape_debug())
    }
}
