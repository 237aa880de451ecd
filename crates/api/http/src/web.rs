//! Serves the built web application.
//!
//! # Invariants
//! - The files are read once, at start. A request never touches the disk, so it can name no other
//!   file and holds no file descriptor.
//! - Every response has a Content Security Policy that permits no inline code, and only this
//!   origin. Scripts may also call the Wallets Manager that the operator has named.

use crate::ApiError;
use axum::body::Bytes;
use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, header};
use axum::response::{IntoResponse as _, Response};
use kanjo_auth::routes::is_web_file;
use kanjo_auth::{AuthError, Denial};
use maud::{DOCTYPE, html};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::{fmt, fs, io};

/// Limit on the total size of the files.
const BYTES_MAX: u64 = 64 << 20;
const INDEX: &str = "/index.html";
/// The policy ends with the sources to which scripts may connect.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self' data: blob:; font-src 'self'; manifest-src 'self'; worker-src 'self'; \
    media-src blob:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; connect-src 'self'";
/// Response header: the origin of the Wallets Manager, for the console.
const WALLETS_HEADER: HeaderName = HeaderName::from_static("kanjo-wallets-url");

/// The media type of each extension that is served. Other files are left out, so that a directory
/// given by mistake exposes no key or configuration.
const MEDIA_TYPES: &[(&str, &str)] = &[
    ("html", "text/html; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("css", "text/css; charset=utf-8"),
    ("webmanifest", "application/manifest+json"),
    ("svg", "image/svg+xml"),
    ("png", "image/png"),
    ("ico", "image/x-icon"),
    ("woff2", "font/woff2"),
];

/// An error from loading the web application.
#[derive(Debug, thiserror::Error)]
pub enum WebError {
    /// A file or the directory cannot be read.
    #[error("cannot read the web application in {0}: {1}")]
    Io(PathBuf, io::Error),
    /// The directory is not the output of the build.
    #[error("{0} is not a built web application: it needs index.html and assets/")]
    NotBuilt(PathBuf),
    /// The files are too large to keep in memory.
    #[error("the web application in {0} is larger than 64 MiB")]
    TooLarge(PathBuf),
}

/// The files of the web application. The default has only a page that says how to build them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct WebApp {
    /// By request path. A name that ends in `.gz` is the compressed form of another file.
    files: Arc<BTreeMap<String, Bytes>>,
    /// The origin of the Wallets Manager. A node that starts one learns it after it has started.
    wallets: Arc<OnceLock<String>>,
}

impl fmt::Debug for WebApp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WebApp({} files)", self.files.len())
    }
}

impl WebApp {
    /// Reads the output of the web application's build.
    ///
    /// # Errors
    /// Returns [`WebError`] if the directory is unreadable, too large or not such an output.
    pub fn load(directory: &Path) -> Result<Self, WebError> {
        if !directory.join("index.html").is_file() || !directory.join("assets").is_dir() {
            return Err(WebError::NotBuilt(directory.to_owned()));
        }
        let failed = |error| WebError::Io(directory.to_owned(), error);
        let (mut files, mut bytes) = (BTreeMap::new(), 0);
        for folder in ["", "assets/"] {
            for entry in fs::read_dir(directory.join(folder)).map_err(failed)? {
                let entry = entry.map_err(failed)?;
                let path = format!("/{folder}{}", entry.file_name().display());
                if media_type(path.strip_suffix(".gz").unwrap_or(&path)).is_none() {
                    continue;
                }
                bytes += fs::metadata(entry.path()).map_err(failed)?.len();
                if bytes > BYTES_MAX {
                    return Err(WebError::TooLarge(directory.to_owned()));
                }
                files.insert(path, fs::read(entry.path()).map_err(failed)?.into());
            }
        }
        Ok(Self { files: Arc::new(files), ..Self::default() })
    }

    /// Lets the console of this value and of its clones call the Wallets Manager at `origin`, such
    /// as `https://wallets.example`, unless it has one already.
    ///
    /// # Errors
    /// Returns [`AuthError`] if that is not an origin.
    pub fn set_wallets(&self, origin: &str) -> Result<(), AuthError> {
        kanjo_auth::parse_origin(origin)?;
        self.wallets.get_or_init(|| origin.to_owned());
        Ok(())
    }

    /// Returns the origin of the console's Wallets Manager, if it has one.
    #[must_use]
    pub fn wallets(&self) -> Option<&str> {
        self.wallets.get().map(String::as_str)
    }

    /// Returns whether there is an application to serve.
    #[must_use]
    pub fn is_built(&self) -> bool {
        !self.files.is_empty()
    }

    /// Returns the response to a request for a file of the application, or `None` for any other.
    #[must_use]
    pub fn respond(&self, request: &Request) -> Option<Response> {
        let path = Some(request.uri().path()).filter(|path| is_web_file(path))?;
        let path = if path == "/" { INDEX } else { path };
        let compressed = self.files.get(&format!("{path}.gz")).filter(|_| accepts_gzip(request));
        let file = compressed.or(self.files.get(path)).cloned();
        let file = file.or_else(|| (path == INDEX).then(placeholder));
        let Some((body, media_type)) = file.zip(media_type(path)) else {
            return Some(ApiError::from(Denial::Path).into_response());
        };
        // The names of assets contain a hash of their contents.
        let caching =
            if path.starts_with("/assets/") { "max-age=31536000, immutable" } else { "no-cache" };
        let wallets = self.wallets();
        let policy = wallets.map_or(POLICY.to_owned(), |origin| format!("{POLICY} {origin}"));
        let headers = [
            (header::CONTENT_TYPE, media_type),
            (header::CACHE_CONTROL, caching),
            (header::VARY, "accept-encoding"),
            (header::CONTENT_SECURITY_POLICY, &policy),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::REFERRER_POLICY, "no-referrer"),
            (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        ];
        let encoding = [(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"))];
        let wallets = wallets.map(|origin| [(WALLETS_HEADER, origin)]);
        Some((headers, wallets, compressed.map(|_| encoding), body).into_response())
    }
}

fn media_type(path: &str) -> Option<&'static str> {
    let (_, extension) = path.rsplit_once('.')?;
    MEDIA_TYPES.iter().find(|(known, _)| *known == extension).map(|(_, media_type)| *media_type)
}

/// Returns whether the client lists `gzip` without a weight, as browsers do.
fn accepts_gzip(request: &Request) -> bool {
    let accepted = request.headers().get(header::ACCEPT_ENCODING).and_then(|it| it.to_str().ok());
    accepted.is_some_and(|accepted| accepted.split(',').any(|coding| coding.trim() == "gzip"))
}

fn placeholder() -> Bytes {
    let advice = kanjo_runtime::origin::Origin::current().web_advice();
    let page = html! { (DOCTYPE) html lang="en" {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            meta name="color-scheme" content="light dark";
            title { "Kanjo" }
        }
        body { main {
            h1 { "Kanjo is running" }
            p { "The explorer, console and wallet are not installed." }
            p { "To add them, " (advice) ". Then restart this server." }
            p { a href="/docs" { "API reference" } }
        } }
    } };
    page.into_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_the_application_are_served() {
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(WebApp::load(dir.path()), Err(WebError::NotBuilt(_))));
        fs::create_dir(dir.path().join("assets")).unwrap();
        for name in ["index.html", "assets/app.js", "tls.key"] {
            fs::write(dir.path().join(name), name).unwrap();
        }
        let app = WebApp::load(dir.path()).unwrap();
        let get = |path| app.respond(&Request::get(path).body(().into()).unwrap());

        assert_eq!(get("/").unwrap().headers()["content-security-policy"], POLICY);
        assert!(app.set_wallets("https://a.example; script-src *").is_err());
        app.set_wallets("https://a.example").unwrap();
        let policy = format!("{POLICY} https://a.example");
        assert_eq!(get("/").unwrap().headers()["content-security-policy"], policy);
        assert_eq!(get("/assets/app.js").unwrap().status(), 200);
        assert_eq!(get("/tls.key").unwrap().status(), 404);
        assert!(get("/assets/../tls.key").is_none() && get("/v1/status").is_none());
    }
}
