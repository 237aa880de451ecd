//! Pinned test vectors. Other implementations and existing signatures depend on these bytes.

use crate::harness::Harness;
use kanjo_netting::{Obligation, Party};
use kanjo_types::codec::to_bytes;

#[test]
fn the_encoding_of_a_signed_tally_is_stable() {
    let mut world = Harness::new(&[0, 0]);
    let rent =
        Obligation { reference: "rent".to_owned(), ..Obligation::new(Party(0), Party(1), 7) };
    world.owe(&rent);
    let chain = world.bank(Party(1)).chain((Party(0), Party(1))).expect("the chain exists");
    let signed = chain.newest().expect("signed by both");
    let roster = world.books.roster();
    let found = [
        roster.id().to_string(),
        rent.hash().to_string(),
        signed.tally.digest(roster).to_string(),
        // Pin the blinding factor too: a bank that derives a different one cannot open the
        // commitment.
        hex(&signed.tally.total.0),
        hex(&to_bytes(&rent)),
        hex(blake3::hash(&to_bytes(&signed)).as_bytes()),
    ];
    assert_eq!(found, EXPECTED);
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

const EXPECTED: [&str; 6] = [
    "995645ec3e2d63366c0af535491aa3f22e81b32529a8c3f1582de8bd0e3b4d66",
    "692baae1a3f01238845ac66b142e00d93156e8b6de750e81bd2eb8a3c8813f0c",
    "1313e30590e139a9cf87842076446a7f4597169c033a73949c0eb54d229f18ef",
    "7c3cb3204ad267e420c5add97033289838a667427344572adaa148e2a7808717",
    "0000010007000000000000000400000072656e74",
    "d740372e89f2989a6abf5f00d509ebeed035876f18bee8e1ac41db318ffe5628",
];
