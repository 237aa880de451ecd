//! The administration of credentials, as nodes, gateways and services all offer it.

use crate::ApiError;
use axum::http::StatusCode;
use kanjo_api::access::{CreateKeyRequest, CredentialPage, CredentialView};
use kanjo_auth::{AdminError, ApiKey, AuthError, Credential, Fingerprint, Gate, Scope, Scopes};

/// The end of the year 9999.
const EXPIRY_MAX_MS: u64 = 253_402_300_799_999;

/// Returns the names of `scopes`.
pub fn scope_names(scopes: impl IntoIterator<Item = Scope>) -> Vec<String> {
    scopes.into_iter().map(|scope| scope.name().to_owned()).collect()
}

/// Returns what a client may see of a credential.
#[must_use]
pub fn view(credential: Credential) -> CredentialView {
    let kind = match credential.fingerprint {
        Fingerprint::KeySha256(_) => "key",
        Fingerprint::UrlTokenSha256(_) => "url-token",
        Fingerprint::CertificateSha256(_) => "certificate",
    };
    CredentialView {
        status: credential.status(kanjo_auth::now_ms()).to_owned(),
        name: credential.name,
        kind: kind.to_owned(),
        scopes: scope_names(Vec::from(credential.scopes)),
        users: credential.users,
        zones: credential.zones,
        created_ms: credential.created_ms,
        expires_ms: credential.expires_ms,
        revoked_ms: credential.revoked_ms,
        created_by: credential.created_by,
    }
}

/// Returns up to `limit` credentials whose names follow `cursor`.
///
/// # Errors
/// Fails while the credentials file is unusable.
pub fn page(gate: &Gate, cursor: Option<&str>, limit: usize) -> Result<CredentialPage, ApiError> {
    let mut found = gate.credentials_after(cursor.unwrap_or(""), limit + 1)?;
    let has_more = found.len() > limit;
    found.truncate(limit);
    Ok(CredentialPage {
        next_cursor: found.last().filter(|_| has_more).map(|last| last.name.clone()),
        credentials: found.into_iter().map(view).collect(),
        admits_anonymous: gate.admits_anonymous(),
    })
}

/// Generates the key that `request` asks for, and returns it with its credential.
///
/// # Errors
/// Returns a 400 for an unknown scope or an impossible expiry.
pub fn generate(request: CreateKeyRequest) -> Result<(ApiKey, Credential), ApiError> {
    let CreateKeyRequest { name, scopes, users, zones, expires_ms, url_token } = request;
    let scopes: Result<Vec<Scope>, _> = scopes.iter().map(|scope| scope.parse()).collect();
    let scopes =
        scopes.map_err(|error| ApiError::bad_request(format!("The scope {error}."), "scopes"))?;
    if expires_ms > Some(EXPIRY_MAX_MS) {
        let message = "The expiry must be in milliseconds, and before the year 10000.";
        return Err(ApiError::bad_request(message, "expires_ms"));
    }
    let key = ApiKey::generate_for(url_token).map_err(|it| problem(it.into()))?;
    let new = Credential::new(&name, key.fingerprint(), Scopes::of(&scopes));
    Ok((key, Credential { users, zones, expires_ms, ..new }))
}

/// Returns the response to a change that was refused.
#[must_use]
pub fn problem(error: AdminError) -> ApiError {
    let forbidden = |field| {
        ApiError::new(StatusCode::FORBIDDEN, "forbidden", error.to_string()).field(field).withheld()
    };
    match &error {
        AdminError::Scope(_) => forbidden("scopes"),
        AdminError::User => forbidden("users"),
        AdminError::Zone => forbidden("zones"),
        AdminError::Lifetime => forbidden("expires_ms"),
        AdminError::Service => forbidden("name"),
        AdminError::Revoked => {
            ApiError::new(StatusCode::UNAUTHORIZED, "unauthenticated", error.to_string())
                .field("authorization")
                .withheld()
        }
        AdminError::Unknown => ApiError::not_found("unknown_credential", error.to_string(), "name"),
        AdminError::Expired => ApiError::bad_request(error.to_string(), "expires_ms"),
        AdminError::File(AuthError::Credential { problem, .. }) => {
            ApiError::bad_request(format!("The key was not created: {problem}."), "body")
        }
        AdminError::File(full @ AuthError::TooManyCredentials) => {
            ApiError::bad_request(format!("The key was not created: {full}."), "body")
        }
        AdminError::File(error) => {
            tracing::error!(%error, "cannot change the credentials");
            let message = "The server cannot save its credentials; its log has the reason.";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "credentials_unavailable", message)
                .field("server")
        }
    }
}
