// Worst-case workloads: creation code that repeats one opcode or precompile while its gas lasts.
import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { concat, dataLength, dataSlice, id, sha256, toBeHex } from "ethers";
import { newWallet } from "../test/harness.mjs";

const word = (value) => toBeHex(value, 32);
const repeat = (count, ...parts) => concat(Array(count).fill(parts).flat());
const push = (value, bytes) => (0x5f + bytes).toString(16) + toBeHex(value, bytes).slice(2);
const SCALAR = dataSlice(concat(["0x2f", id("scalar")]), 0, 32);

/** Repeats `body` above three large operands. It stops in time, so that its writes are stored. */
function opcodeLoop(body, unroll = 100) {
  const operands = push(dataSlice(SCALAR, 0, 24), 24) + push(SCALAR, 32) + push(2n ** 256n - 3n, 32);
  // JUMPDEST; body; JUMPI(start, GAS > 200,000)
  return `0x${operands}5b${body.repeat(unroll)}${push(200_000, 3)}5a11${push(operands.length / 2, 1)}57`;
}

/** Calls a precompile until a call fails. */
function precompileLoop(address, input) {
  const size = push(dataLength(input), 2);
  // CODECOPY(0, 23, size); JUMPDEST; JUMPI(7, STATICCALL(GAS, address, 0, size, 0, 0)); STOP
  return concat([`0x${size}60175f395b5f5f${size}5f${push(address, 2)}5afa60075700`, input]);
}

function ecrecover() {
  const { v, r, s } = newWallet().signingKey.sign(SCALAR);
  return concat([SCALAR, word(v), r, s]);
}

function p256() {
  const { privateKey: key, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const signature = sign("sha256", Buffer.alloc(0), { key, dsaEncoding: "ieee-p1363" });
  return concat([sha256("0x"), signature, publicKey.export({ type: "spki", format: "der" }).subarray(-64)]);
}

/** Opens p(x) = x, whose commitment is the trusted setup's τ·G and whose proof is G. */
function kzg() {
  const tau = "0xad3eb50121139aa34db1d545093ac9374ab7bca2c0f3bf28e27c8dcd8fc7cb42d25926fc0c97b336e9f0fb35e5a04c81";
  const g = "0x97f1d3a73197d7942695638c4fa9ac0fc3688c4f9774b905a14e3a3f171bac586c55e83ff97a1aeffb3af00adb22c6bb";
  return concat(["0x01", dataSlice(sha256(tau), 1), SCALAR, SCALAR, tau, g]);
}

const modexp = (size, exponent, last) =>
  concat([
    word(size),
    word(exponent),
    word(size),
    repeat(size, "0xa7"),
    repeat(exponent, "0xff"),
    repeat(size - 1, "0xe3"),
    last,
  ]);

const BN_G1 = concat([word(1), word(2)]);
const BN_G2 = concat([
  "0x198e9393920d483a7260bfb731fb5d25f1aa493335a9e71297e485b7aef312c2",
  "0x1800deef121f1e76426a00665e5c4479674322d4f75edadd46debd5cd992f6ed",
  "0x090689d0585ff075ec9e99ad690c3395bc4b313370b38ef355acdadcd122975b",
  "0x12c85ea5db8c6deb4aab71808dcb408fe3d1e7690c43d37b4ce6cc0166fa7daa",
]);

/** Returns the workloads by name. `provider` checks that each precompile accepts its input. */
export async function workloads(provider) {
  const call = (address, data) => provider.call({ to: toBeHex(address, 20), data });
  const field = toBeHex(SCALAR, 64);
  const [g1, g2] = [await call(0x10, field), await call(0x11, repeat(2, field))];
  const all = {
    empty: "0x00",
    JUMPDEST: opcodeLoop("5b"),
    DIV: opcodeLoop("82810450"),
    MULMOD: opcodeLoop("8282820950"),
    EXP: opcodeLoop("80800a50"),
    KECCAK256: opcodeLoop("5a5f5260205f2050"),
    MCOPY: opcodeLoop("6120005f60015e"),
    TSTORE: opcodeLoop("5a5a5d"),
    SLOAD: opcodeLoop("5a5450", 1),
    SSTORE: opcodeLoop("5a5a55", 1),
    EXTCODESIZE: opcodeLoop("5a3b50", 1),
    STATICCALL: opcodeLoop("5f5f5f5f305afa50"),
    CREATE: opcodeLoop("61c0005f5ff050", 1),
    LOG0: opcodeLoop("5f5fa0"),
  };
  for (const [name, address, input] of [
    ["ecrecover", 1, ecrecover()],
    ["sha256", 2, repeat(128, SCALAR)],
    ["ripemd160", 3, repeat(128, SCALAR)],
    ["identity", 4, SCALAR],
    ["modexp 32", 5, modexp(32, 32, "0x01")],
    ["modexp 32, even", 5, modexp(32, 32, "0x00")],
    ["modexp 1024", 5, modexp(1024, 1, "0x01")],
    ["bn254 add", 6, repeat(2, await call(7, concat([BN_G1, SCALAR])))],
    ["bn254 mul", 7, concat([BN_G1, SCALAR])],
    ["bn254 pairing", 8, repeat(2, BN_G1, BN_G2)],
    ["blake2f", 9, concat([toBeHex(49_000, 4), repeat(209, "0x01")])],
    ["kzg", 0x0a, kzg()],
    ["bls g1 add", 0x0b, repeat(2, g1)],
    ["bls g1 msm", 0x0c, repeat(2, g1, SCALAR)],
    ["bls g2 add", 0x0d, repeat(2, g2)],
    ["bls g2 msm", 0x0e, repeat(2, g2, SCALAR)],
    ["bls pairing", 0x0f, repeat(2, g1, g2)],
    ["bls map g1", 0x10, field],
    ["bls map g2", 0x11, repeat(2, field)],
    ["p256", 0x100, p256()],
  ]) {
    assert.notEqual(await call(address, input), "0x", name);
    all[name] = precompileLoop(address, input);
  }
  return all;
}
