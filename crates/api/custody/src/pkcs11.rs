//! PKCS#11: Ed25519 and P-256 keys that never leave a hardware security module.
//!
//! # Invariants
//! - Only a key that the token reports as sensitive and not extractable is used.
//! - A PIN that the token has rejected is not tried again, because that would lock the token.
//!   No PIN is tried on a token that would lock at the next wrong one.
//! - A module stays loaded until the process ends, because it may have threads of its own.

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::eddsa::{EddsaParams, EddsaSignatureScheme};
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, UserType};
use kanjo_client::keys::Passphrase;
use kanjo_types::signature::{self, KeyKind};
use kanjo_types::{Hash, PublicKey};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::str::FromStr;
use zeroize::Zeroizing;

/// The start of a [`Pkcs11Uri`].
pub const SCHEME: &str = "pkcs11:";

/// The object identifiers of the curves, in DER.
const ED25519_OID: &[u8] = &[0x06, 0x03, 0x2b, 0x65, 0x70];
const P256_OID: &[u8] = &[0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];

/// A token or its key is unusable.
#[derive(Debug, thiserror::Error)]
pub enum Pkcs11Error {
    /// The URI is malformed. It is not repeated, because it may hold a PIN.
    #[error("write pkcs11:token=LABEL;object=LABEL?module-path=FILE, with no other attribute")]
    Uri,
    /// The module cannot be loaded, or one of its functions failed.
    #[error("PKCS#11: {0}")]
    Module(#[from] Error),
    /// The PIN is wrong.
    #[error("the PKCS#11 token rejected the PIN")]
    Pin,
    /// The token is locked, or a wrong PIN would lock it.
    #[error(
        "the PKCS#11 token is locked, or allows only one more try of its PIN; log in or unlock it \
         with its own tools"
    )]
    Locked,
    /// The label does not identify one token or key.
    #[error("there must be exactly one PKCS#11 {what} with the label '{label}'")]
    Label {
        /// `token`, `key` or `data object`.
        what: &'static str,
        /// The label.
        label: String,
    },
    /// A key with this label exists, and is not overwritten.
    #[error("the PKCS#11 token already has an object with the label '{0}'")]
    Exists(String),
    /// The private key can be read from the token.
    #[error("the PKCS#11 key is extractable or not sensitive; generate one with 'kanjo key new'")]
    Extractable,
    /// The key is of another kind, or its two halves do not match.
    #[error("a PKCS#11 key must be an Ed25519 or P-256 key pair")]
    Unsupported,
    /// The operating system gave no random bytes.
    #[error("the operating system's random number generator failed")]
    Randomness,
}

/// The location of a key, as a subset of RFC 7512:
/// `pkcs11:token=LABEL;object=LABEL?module-path=FILE`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pkcs11Uri {
    /// The label of the token.
    pub token: String,
    /// The label of the key pair.
    pub object: String,
    module_path: String,
}

impl FromStr for Pkcs11Uri {
    type Err = Pkcs11Error;

    fn from_str(text: &str) -> Result<Self, Pkcs11Error> {
        let parse = || {
            let (path, query) = text.strip_prefix(SCHEME)?.split_once('?')?;
            let attributes: Vec<&str> = path.split(';').chain(query.split('&')).collect();
            let value = |name: &str| {
                let value = attributes.iter().find_map(|it| it.strip_prefix(name))?;
                let value = percent_decode_str(value).decode_utf8().ok()?;
                (!value.is_empty()).then(|| value.into_owned())
            };
            let (token, object) = (value("token=")?, value("object=")?);
            let module_path = value("module-path=")?;
            (attributes.len() == 3).then_some(Self { token, object, module_path })
        };
        parse().ok_or(Pkcs11Error::Uri)
    }
}

/// Accepts the error by which a module says that the process has done something before.
fn once(result: Result<(), Error>) -> Result<(), Pkcs11Error> {
    use RvError::{CryptokiAlreadyInitialized, UserAlreadyLoggedIn};
    use RvError::{PinExpired, PinIncorrect, PinInvalid, PinLenRange, PinLocked};
    match result {
        Err(Error::Pkcs11(CryptokiAlreadyInitialized | UserAlreadyLoggedIn, _)) => Ok(()),
        Err(Error::Pkcs11(PinIncorrect | PinInvalid | PinLenRange | PinExpired, _)) => {
            Err(Pkcs11Error::Pin)
        }
        Err(Error::Pkcs11(PinLocked, _)) => Err(Pkcs11Error::Locked),
        other => Ok(other?),
    }
}

fn only<T: Copy>(found: &[T], what: &'static str, label: &str) -> Result<T, Pkcs11Error> {
    match found {
        [one] => Ok(*one),
        _ => Err(Pkcs11Error::Label { what, label: label.to_owned() }),
    }
}

/// A loaded module.
struct Module {
    functions: Pkcs11,
    /// The labels of its tokens, each with a PIN that it has rejected.
    rejected: Vec<(String, Passphrase)>,
}

/// The modules of this process, by their paths.
static MODULES: Mutex<BTreeMap<String, Module>> = Mutex::new(BTreeMap::new());

impl Pkcs11Uri {
    fn log_in(&self, pin: &Passphrase) -> Result<Session, Pkcs11Error> {
        // Holding the lock keeps two threads from trying a wrong PIN at once.
        let mut modules = MODULES.lock();
        let Module { functions: module, rejected } = match modules.entry(self.module_path.clone()) {
            Entry::Occupied(loaded) => loaded.into_mut(),
            Entry::Vacant(place) => {
                let functions = Pkcs11::new(&self.module_path)?;
                place.insert(Module { functions, rejected: Vec::new() })
            }
        };
        if rejected.iter().any(|it| it.0 == self.token && it.1.expose() == pin.expose()) {
            return Err(Pkcs11Error::Pin);
        }
        once(module.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)))?;
        let mut slots = module.get_slots_with_token()?;
        slots.retain(|slot| module.get_token_info(*slot).is_ok_and(|it| it.label() == self.token));
        let slot = only(&slots, "token", &self.token)?;
        // A supervisor that restarts the process whatever its exit code would use the tries up.
        let token = module.get_token_info(slot)?;
        if token.user_pin_final_try() || token.user_pin_locked() {
            return Err(Pkcs11Error::Locked);
        }
        let session = module.open_rw_session(slot)?;
        let login = once(session.login(UserType::User, Some(&pin.expose().into())));
        if matches!(login, Err(Pkcs11Error::Pin)) {
            rejected.push((self.token.clone(), pin.clone()));
        }
        login.map(|()| session)
    }

    fn label(&self) -> Attribute {
        Attribute::Label(self.object.clone().into_bytes())
    }

    fn find(&self, session: &Session, class: ObjectClass) -> Result<ObjectHandle, Pkcs11Error> {
        only(&session.find_objects(&[Attribute::Class(class), self.label()])?, "key", &self.object)
    }

    /// Generates a key pair inside the token, and returns its public key.
    ///
    /// # Errors
    /// Returns [`Pkcs11Error`] if the label is taken or the token cannot generate such a key.
    pub fn generate(&self, pin: &Passphrase, kind: KeyKind) -> Result<PublicKey, Pkcs11Error> {
        let (mechanism, curve) = match kind {
            KeyKind::Ed25519 => (Mechanism::EccEdwardsKeyPairGen, ED25519_OID),
            KeyKind::P256 => (Mechanism::EccKeyPairGen, P256_OID),
            KeyKind::Secp256k1 => return Err(Pkcs11Error::Unsupported),
        };
        let session = self.log_in(pin)?;
        if !session.find_objects(&[self.label()])?.is_empty() {
            return Err(Pkcs11Error::Exists(self.object.clone()));
        }
        let (curve, stored) = (Attribute::EcParams(curve.to_vec()), Attribute::Token(true));
        let public = [self.label(), stored.clone(), curve, Attribute::Verify(true)];
        let private = [
            self.label(),
            stored,
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
            Attribute::Sign(true),
        ];
        session.generate_key_pair(&mechanism, &public, &private)?;
        Ok(Pkcs11Key::open(self, pin)?.public())
    }
}

/// Parses `CKA_EC_POINT`, which tokens return with or without a DER octet string around it.
fn public_key(point: &[u8]) -> Option<PublicKey> {
    let point = match (point.len(), point) {
        (34, [0x04, 32, point @ ..]) | (67, [0x04, 65, point @ ..]) | (_, point) => point,
    };
    if let Ok(point) = point.try_into() {
        return Some(PublicKey::Ed25519(point));
    }
    let key = p256::ecdsa::VerifyingKey::from_sec1_bytes(point).ok()?;
    key.to_sec1_point(true).as_bytes().try_into().ok().map(PublicKey::P256)
}

/// A key in a token. It signs in one session, which is opened again after a failure.
#[derive(Debug)]
pub(crate) struct Pkcs11Key {
    uri: Pkcs11Uri,
    pin: Passphrase,
    public: PublicKey,
    /// A session, and its handle of the private key, unless it was lost.
    connection: Mutex<Option<(Session, ObjectHandle)>>,
}

impl Pkcs11Key {
    pub(crate) fn open(uri: &Pkcs11Uri, pin: &Passphrase) -> Result<Self, Pkcs11Error> {
        let session = uri.log_in(pin)?;
        let private = uri.find(&session, ObjectClass::PRIVATE_KEY)?;
        let protection = [AttributeType::Sensitive, AttributeType::Extractable];
        let protection = session.get_attributes(private, &protection)?;
        if protection != [Attribute::Sensitive(true), Attribute::Extractable(false)] {
            return Err(Pkcs11Error::Extractable);
        }
        let public = uri.find(&session, ObjectClass::PUBLIC_KEY)?;
        let public = match session.get_attributes(public, &[AttributeType::EcPoint])?.as_slice() {
            [Attribute::EcPoint(point)] => public_key(point),
            _ => None,
        };
        let public = public.ok_or(Pkcs11Error::Unsupported)?;
        let connection = Mutex::new(Some((session, private)));
        let key = Self { uri: uri.clone(), pin: pin.clone(), public, connection };
        // Nothing but their label ties the two objects together. No transaction has this id.
        let is_pair = signature::verify(&public, &Hash::ZERO, &key.sign(&Hash::ZERO)?);
        if is_pair { Ok(key) } else { Err(Pkcs11Error::Unsupported) }
    }

    pub(crate) fn public(&self) -> PublicKey {
        self.public
    }

    /// Returns the random bytes in the private data object `OBJECT-settings`, which the first call
    /// creates.
    pub(crate) fn stored_secret(&self) -> Result<Zeroizing<Vec<u8>>, Pkcs11Error> {
        let (session, label) =
            (self.uri.log_in(&self.pin)?, format!("{}-settings", self.uri.object));
        let template = [
            Attribute::Class(ObjectClass::DATA),
            Attribute::Label(label.clone().into_bytes()),
            Attribute::Token(true),
            Attribute::Private(true),
        ];
        if session.find_objects(&template)?.is_empty() {
            let mut random = vec![0; 32];
            getrandom::fill(&mut random).map_err(|_| Pkcs11Error::Randomness)?;
            session.create_object(&[&template[..], &[Attribute::Value(random)]].concat())?;
        }
        let mut values = Vec::new();
        for object in session.find_objects(&template)? {
            if let Some(Attribute::Value(value)) =
                session.get_attributes(object, &[AttributeType::Value])?.pop()
            {
                values.push(value);
            }
        }
        // Two processes may each have created one.
        let least = values.into_iter().min().map(Zeroizing::new);
        least.ok_or(Pkcs11Error::Label { what: "data object", label })
    }

    pub(crate) fn sign(&self, digest: &Hash) -> Result<[u8; 64], Pkcs11Error> {
        let mut connection = self.connection.lock();
        if let Some((session, key)) = &*connection
            && let Ok(signature) = self.sign_in(session, *key, digest)
        {
            return Ok(signature);
        }
        *connection = None;
        let session = self.uri.log_in(&self.pin)?;
        let key = self.uri.find(&session, ObjectClass::PRIVATE_KEY)?;
        let signature = self.sign_in(&session, key, digest);
        *connection = Some((session, key));
        signature
    }

    fn sign_in(
        &self,
        session: &Session,
        key: ObjectHandle,
        digest: &Hash,
    ) -> Result<[u8; 64], Pkcs11Error> {
        let signature = if let PublicKey::Ed25519(_) = self.public {
            let mechanism = Mechanism::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure));
            session.sign(&mechanism, key, &digest.0)?.try_into().ok()
        } else {
            // The ledger accepts only the lower of the two values of `s`.
            let bytes = session.sign(&Mechanism::Ecdsa, key, &digest.0)?;
            let signature = p256::ecdsa::Signature::from_slice(&bytes).ok();
            signature.map(|signature| signature.normalize_s().to_bytes().into())
        };
        signature.ok_or(Pkcs11Error::Unsupported)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uri_has_exactly_three_attributes() {
        let uri: Pkcs11Uri = "pkcs11:object=a%20b;token=t?module-path=/m.so".parse().unwrap();
        assert_eq!([uri.token, uri.object, uri.module_path], ["t", "a b", "/m.so"]);
        for bad in [
            "pkcs11:token=t;object=o",
            "pkcs11:token=t;object=?module-path=/m.so",
            "pkcs11:token=t;token=u?module-path=/m.so",
            "pkcs11:token=t;object=o?module-path=/m.so&pin-value=1234",
        ] {
            assert!(!bad.parse::<Pkcs11Uri>().unwrap_err().to_string().contains("1234"));
        }
    }
}
