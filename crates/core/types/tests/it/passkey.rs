//! WebAuthn assertions: the vectors of `spec/vectors/passkeys.json`, whose verdicts are written by
//! hand here. Unless its name says otherwise, each has a valid ECDSA signature.

use crate::common;
use kanjo_types::passkey::{self, Assertion, SoftwarePasskey};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Hash, KeySignature, PublicKey};
use serde::{Deserialize, Serialize};

const HOST: &str = "wallet.example";
/// Its Base64 form has both characters in which the two alphabets differ.
const CHALLENGE: Hash = Hash([0xfb; 32]);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Vector {
    name: String,
    key: PublicKey,
    challenge: Hash,
    signature: KeySignature,
    verdict: String,
}

fn vector(name: &str, key: PublicKey, signature: KeySignature, verdict: &str) -> Vector {
    Vector { name: name.into(), key, challenge: CHALLENGE, signature, verdict: verdict.into() }
}

fn secret(seed: u8) -> SecretKey {
    SecretKey::from_seed(KeyKind::P256, [seed; 32]).unwrap()
}

fn device(seed: u8, host: &str) -> SoftwarePasskey {
    SoftwarePasskey::new(secret(seed), host).unwrap()
}

fn changed(name: &str, verdict: &str, change: impl FnOnce(&mut Assertion)) -> Vector {
    let device = device(1, HOST);
    let mut assertion = device.assertion(&CHALLENGE);
    change(&mut assertion);
    vector(name, device.public(), device.sign(0, assertion), verdict)
}

/// Two assertions of Chromium 156's virtual authenticator, with `s` normalised.
fn captured() -> [Vector; 2] {
    let bytes = |text: &str| hex::decode(text).unwrap();
    let point = bytes("02ed906c093dfa5d164448919e6aa7bf63abb14e9e0b56a9b124e2d3c4a782690a");
    let point = point.try_into().unwrap();
    let head = "49960de5880e8c687434170f6476605b8fe4aeb9a28632c7995cf3ba831d976305000000";
    let one = |name, counter: &str, more: &str, signature: [&str; 2]| {
        let client_data = [
            r#"{"type":"webauthn.get","challenge":"-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_s","#,
            r#""origin":"http://localhost:8480","crossOrigin":false"#,
            more,
        ];
        let (authenticator_data, client_data) =
            (bytes(&[head, counter].concat()), client_data.concat().into_bytes());
        let assertion = Some(Box::new(Assertion { point, authenticator_data, client_data }));
        let signature = bytes(&signature.concat()).try_into().unwrap();
        let key = passkey::key(&point, "localhost");
        vector(name, key, KeySignature { key: 0, assertion, signature }, "accepted")
    };
    let more = r#","other_keys_can_be_added_here":"do not compare clientDataJSON against a template. See https://goo.gl/yabPex"}"#;
    let first = [
        "4ad4a6c11318e112eda7a2895a83c5ee7f5549e22ed360ea59a79a0ba901ac63",
        "31569014bbbb0cf832dfc85577f7a618f41c3969d9e8c93e4ecf21bfb73b4ed2",
    ];
    let second = [
        "a24e1bf464e5fa88af2b9e6e5a6302c329030e14a2d776f55aa58ce842d78abd",
        "07da79134295d59d45e467c46b713fceee6f3d8c3bc7e9dcc1a759583718f4a5",
    ];
    [one("Chromium", "02", "}", first), one("Chromium, with a further member", "06", more, second)]
}

fn of_authenticator_data() -> Vec<Vector> {
    let cases = [
        ("software", 0x05, 37, "accepted"),
        ("synchronised", 0x1d, 37, "accepted"),
        ("longest extensions", 0x85, 256, "accepted"),
        ("extensions too long", 0x85, 257, "authenticator_data"),
        ("extensions missing", 0x85, 37, "authenticator_data"),
        ("extensions without their flag", 0x05, 38, "authenticator_data"),
        ("truncated counter", 0x05, 36, "authenticator_data"),
        ("no authenticator data", 0x05, 0, "authenticator_data"),
        ("attested credential data", 0x45, 37, "authenticator_data"),
        ("backed up but not eligible", 0x15, 37, "authenticator_data"),
        ("user present but not verified", 0x01, 37, "user_not_verified"),
        ("user verified but not present", 0x04, 37, "user_not_verified"),
    ];
    let one = |(name, flags, length, verdict)| {
        changed(name, verdict, |it| {
            it.authenticator_data[32] = flags;
            it.authenticator_data.resize(length, 0);
        })
    };
    cases.map(one).into()
}

fn of_client_data() -> Vec<Vector> {
    let room = 1_024 - device(1, HOST).assertion(&CHALLENGE).client_data.len() - r#","x":"""#.len();
    let padded = |length| format!(r#"false,"x":"{}""#, "a".repeat(length));
    let standard = r#"//wallet.example","crossOrigin":false"#;
    let android = r#"\/\/wallet.example","androidPackageName":"com.android.chrome""#;
    let cases = [
        ("as on Android", standard, android, "accepted"),
        ("with a port", "example", "example:8443", "accepted"),
        ("without crossOrigin", r#","crossOrigin":false"#, "", "accepted"),
        ("longest client data", "false", &padded(room), "accepted"),
        ("client data too long", "false", &padded(room + 1), "client_data"),
        ("a registration", "webauthn.get", "webauthn.create", "client_data"),
        ("a member before the type", "{", r#"{"x":1,"#, "client_data"),
        ("a byte order mark", "{", "\u{feff}{", "client_data"),
        ("a space", r#","origin""#, r#", "origin""#, "client_data"),
        ("a line break at the end", "}", "}\n", "client_data"),
        ("a second type", "}", r#","type":"webauthn.create"}"#, "client_data"),
        ("a second challenge", "}", r#","challenge":"AA"}"#, "client_data"),
        ("a second origin", "}", r#","origin":"https://evil.example"}"#, "client_data"),
        ("an escaped name", "}", r#","\u0063hallenge":"AA"}"#, "client_data"),
        ("another challenge", "-_s", "-_w", "challenge"),
        ("the challenge with unused bits set", "-_s", "-_t", "challenge"),
        ("the challenge padded", "-_s", "-_s=", "challenge"),
        ("the challenge in the other alphabet", "-_", "+/", "challenge"),
        ("without TLS", "https", "http", "origin"),
        ("another site", HOST, "evil.example", "origin"),
        ("a subdomain", "//", "//files.", "origin"),
        ("a longer host", HOST, "wallet.example.evil.example", "origin"),
        ("the host as a user name", HOST, "wallet.example:1@evil.example", "origin"),
        ("a path", HOST, "wallet.example/", "origin"),
        ("one escaped slash", "//", r"/\/", "origin"),
        ("an empty port", HOST, "wallet.example:", "origin"),
        ("in a frame", "false", r#"true,"topOrigin":"https://evil.example""#, "cross_origin"),
        ("only a top origin", "false", r#"false,"topOrigin":"https://a.example""#, "cross_origin"),
        ("crossOrigin out of place", r#","cross"#, r#","x":1,"cross"#, "cross_origin"),
        ("a second crossOrigin", "}", r#","crossOrigin":true}"#, "cross_origin"),
        ("crossOrigin not a boolean", "false", "false0", "cross_origin"),
    ];
    let one = |(name, from, to, verdict)| {
        changed(name, verdict, |it| {
            let text = std::str::from_utf8(&it.client_data).unwrap();
            assert!(text.contains(from), "{name}");
            it.client_data = text.replacen(from, to, 1).into_bytes();
        })
    };
    let not_text = changed("client data not UTF-8", "client_data", |it| {
        it.client_data.splice(it.client_data.len() - 1.., *b",\"\xff\":1}");
    });
    cases.map(one).into_iter().chain([not_text]).collect()
}

fn of_keys_and_signatures() -> Vec<Vector> {
    let by = |device: SoftwarePasskey| device.sign(0, device.assertion(&CHALLENGE));
    let (key, good) = (device(1, HOST).public(), by(device(1, HOST)));
    let (r, s) = p256::ecdsa::Signature::from_slice(&good.signature).unwrap().split_scalars();
    let high = p256::ecdsa::Signature::from_scalars(r, -s).unwrap().to_bytes().into();
    let with = |signature| KeySignature { signature, ..good.clone() };
    let mut counted = good.clone();
    counted.assertion.as_mut().unwrap().authenticator_data[36] = 1;
    let mut off_curve =
        changed("a point that is not on the curve", "signature", |it| it.point = [0xff; 33]);
    off_curve.key = passkey::key(&[0xff; 33], HOST);
    vec![
        vector("no assertion", key, KeySignature::new(0, secret(1).sign(&CHALLENGE)), "key_kind"),
        vector("for the plain P-256 key", secret(1).public(), good.clone(), "key_kind"),
        vector("another passkey", key, by(device(2, HOST)), "wrong_key"),
        vector("another relying party", key, by(device(1, "evil.example")), "wrong_key"),
        vector("a signature with high s", key, with(high), "signature"),
        vector("a signature of zeros", key, with([0; 64]), "signature"),
        vector("a signature of the challenge", key, with(secret(1).sign(&CHALLENGE)), "signature"),
        vector("a signature of another counter", key, counted, "signature"),
        off_curve,
    ]
}

fn generate_vectors() -> Vec<Vector> {
    let groups =
        [captured().into(), of_authenticator_data(), of_client_data(), of_keys_and_signatures()];
    groups.into_iter().flatten().collect()
}

#[test]
#[ignore = "writes spec/vectors/passkeys.json"]
fn regenerate_vectors() {
    common::write_vectors("passkeys.json", &generate_vectors());
}

#[test]
fn stored_vectors_match_generated_vectors() {
    let stored: Vec<Vector> = serde_json::from_str(&common::read_vectors("passkeys.json")).unwrap();
    assert_eq!(stored, generate_vectors());
}

#[test]
fn every_assertion_gets_its_verdict() {
    for Vector { name, key, challenge, signature, verdict } in generate_vectors() {
        let found = match signature.check(&key, &challenge) {
            Err(error) => serde_json::to_value(error).unwrap(),
            Ok(_) if signature.verify(&key, &challenge) => "accepted".into(),
            Ok(_) => "signature".into(),
        };
        assert_eq!(found, verdict, "{name}");
    }
}

#[test]
fn no_byte_of_an_assertion_can_be_changed() {
    let [Vector { key, signature, .. }, _] = captured();
    let bytes = kanjo_types::codec::to_bytes(&signature);
    // The first byte is the key's index, which the caller resolves.
    for at in 1..bytes.len() {
        let mut bytes = bytes.clone();
        bytes[at] ^= 1;
        let decoded = kanjo_types::codec::from_bytes::<KeySignature>(&bytes);
        assert!(!decoded.is_ok_and(|it| it.verify(&key, &CHALLENGE)), "byte {at}");
    }
}
