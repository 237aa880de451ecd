// Batches and attestations, as spec/format-bridge.md specifies them.
import { ZeroHash, concat, id, keccak256 } from "ethers";
import { coder, newWallet, range } from "./harness.mjs";

const PACKET = "(uint64,string,string,uint64,(string,string,string,string,bytes)[])";
const BATCH = `((uint64,bytes32,bytes32,uint64),${PACKET}[],(uint64,bytes,bool)[])`;

export const newSigners = (count) =>
  range(count)
    .map(() => newWallet())
    .sort((a, b) => (BigInt(a.address) < BigInt(b.address) ? -1 : 1));

/** Returns a batch and its signatures. */
export function attest({ ledger, bridge, signers, chain = 31337, direction = "outbound", ...content }) {
  const { height = 0, hash = ZeroHash, packets = [], acks = [] } = content;
  const batch = coder.encode([BATCH], [[[height, hash, ZeroHash, 0], packets, acks]]);
  const message = coder.encode(
    ["bytes32", "bytes32", "uint256", "address", "bytes32"],
    [id(`kanjo/bridge/1/${direction}`), ledger, chain, bridge.target, keccak256(batch)],
  );
  return [batch, concat(signers.map((signer) => signer.signingKey.sign(keccak256(message)).serialized))];
}
