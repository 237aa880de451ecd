//! A client of the bank link's HTTP API.

use crate::api::{Conversion, ImportOptions, ImportReport, Reconciliation, RequestPage};
use crate::api::{RequestView, State, StatementOptions, Status};
use crate::http::WAIT_SECONDS_MAX;
use kanjo_client::{ClientAuth, ClientError, Limits, ServiceClient};
use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, ClientError>;

pub(crate) fn escape(text: &str) -> PercentEncode<'_> {
    const RESERVED: &percent_encoding::AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    utf8_percent_encode(text, RESERVED)
}

pub(crate) fn post_json<T: DeserializeOwned>(
    service: &ServiceClient,
    path: &str,
    key: Option<&str>,
    body: &impl Serialize,
) -> Result<T> {
    // The API's types always serialise, and a server would refuse the empty body.
    service.post(path, key, "application/json", &serde_json::to_vec(body).unwrap_or_default())
}

pub(crate) fn post_empty<T: DeserializeOwned>(service: &ServiceClient, path: &str) -> Result<T> {
    service.post(path, None, "application/json", &[])
}

/// A blocking client. Every call is safe to repeat after an error, and returns [`ClientError`].
#[derive(Debug, Clone)]
pub struct BankClient(ServiceClient);

#[allow(clippy::missing_errors_doc, reason = "the type's comment covers all methods")]
impl BankClient {
    /// Creates a client for the person whose API key is in `auth`. Does not connect yet.
    pub fn new(url: &str, auth: &ClientAuth) -> Result<Self> {
        ServiceClient::new(url, Limits::default(), auth).map(Self)
    }

    /// Fetches the status, with the caller's companies.
    pub fn status(&self) -> Result<Status> {
        self.0.get_json("/v1/status")
    }

    /// Asks to turn a deposit into tokens, at most once per idempotency `key`.
    pub fn issue(&self, company: &str, key: &str, what: &Conversion) -> Result<RequestView> {
        post_json(&self.0, &format!("/v1/companies/{}/issues", escape(company)), Some(key), what)
    }

    /// Asks to turn tokens into a deposit, at most once per idempotency `key`.
    pub fn redeem(&self, company: &str, key: &str, what: &Conversion) -> Result<RequestView> {
        let path = format!("/v1/companies/{}/redemptions", escape(company));
        post_json(&self.0, &path, Some(key), what)
    }

    /// Imports a Zengin bulk transfer file or a `pain.001` message, at most once per idempotency
    /// `key`.
    pub fn import(
        &self,
        company: &str,
        key: &str,
        file: &[u8],
        how: ImportOptions,
    ) -> Result<ImportReport> {
        let ImportOptions { dry_run, allow_duplicates } = how;
        let query = format!("dry_run={dry_run}&allow_duplicates={allow_duplicates}");
        let path = format!("/v1/companies/{}/files?{query}", escape(company));
        self.0.post(&path, Some(key), "application/octet-stream", file)
    }

    /// Fetches a page of a company's requests, or of its open ones.
    pub fn requests(&self, company: &str, open: bool, before: Option<&str>) -> Result<RequestPage> {
        let before = before.map(|id| format!("&before={}", escape(id))).unwrap_or_default();
        self.0.get_json(&format!("/v1/companies/{}/requests?open={open}{before}", escape(company)))
    }

    /// Fetches a request. While it is `processing`, waits up to `timeout` for another state.
    pub fn request(&self, id: &str, timeout: Duration) -> Result<RequestView> {
        let started = Instant::now();
        loop {
            let wait = timeout.saturating_sub(started.elapsed()).as_secs().min(WAIT_SECONDS_MAX);
            let path = format!("/v1/requests/{}?wait={wait}", escape(id));
            let request: RequestView = self.0.get_json(&path)?;
            if wait == 0 || request.state != State::Processing {
                return Ok(request);
            }
        }
    }

    /// Approves a request of another person.
    pub fn approve(&self, id: &str) -> Result<RequestView> {
        post_empty(&self.0, &format!("/v1/requests/{}/approve", escape(id)))
    }

    /// Cancels the items of a request that have not started.
    pub fn cancel(&self, id: &str) -> Result<RequestView> {
        post_empty(&self.0, &format!("/v1/requests/{}/cancel", escape(id)))
    }

    /// Fetches the `pain.002` status report of a file.
    pub fn status_report(&self, id: &str) -> Result<Vec<u8>> {
        self.0.get(&format!("/v1/requests/{}/status-report", escape(id)))
    }

    /// Fetches the statement of the wallet that a deposit account is mapped to.
    pub fn statement(
        &self,
        company: &str,
        account: &str,
        of: &StatementOptions,
    ) -> Result<Vec<u8>> {
        let (company, account, format) = (escape(company), escape(account), of.format.name());
        let mut path =
            format!("/v1/companies/{company}/accounts/{account}/statement?format={format}");
        for (name, date) in [("from", &of.from), ("to", &of.to)] {
            path.extend(date.as_deref().map(|date| format!("&{name}={}", escape(date))));
        }
        self.0.get(&path)
    }

    /// Reconciles now, or fetches the daily report of a date. Only an operator may.
    pub fn reconciliation(&self, date: Option<&str>) -> Result<Reconciliation> {
        match date {
            Some(date) => self.0.get_json(&format!("/v1/reconciliations/{}", escape(date))),
            None => post_empty(&self.0, "/v1/reconciliations"),
        }
    }
}
