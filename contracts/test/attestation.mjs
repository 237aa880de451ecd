// Batches and attestations, as spec/format-bridge.md specifies them.
import { ZeroHash, concat, id, keccak256 } from "ethers";
import { coder, newWallet, range } from "./harness.mjs";

const PACKET = "(uint64,string,string,uint64,(string,string,string,string,bytes)[])";
const HEAD = "(uint64,bytes32,bytes32,uint64)";
const BATCH = `(${HEAD},${PACKET}[],(uint64,bytes,bool,bytes32)[],uint64,${HEAD})`;

export const packetHash = (packet) => keccak256(coder.encode([PACKET], [packet]));

export const newSigners = (count) =>
  range(count)
    .map(() => newWallet())
    .sort((a, b) => (BigInt(a.address) < BigInt(b.address) ? -1 : 1));

/** Returns a batch and its signatures. */
export function attest({ ledger, bridge, signers, chain = 31337, direction = "outbound", ...content }) {
  const { height = 0, hash = ZeroHash, packets = [], acks = [], epoch = 0 } = content;
  const head = (number, hash) => [number, hash, ZeroHash, 0];
  const batch = coder.encode([BATCH], [[head(height, hash), packets, acks, epoch, head(0, ZeroHash)]]);
  const message = coder.encode(
    ["bytes32", "bytes32", "uint256", "address", "bytes32"],
    [id(`kanjo/bridge/1/${direction}`), ledger, chain, bridge.target, keccak256(batch)],
  );
  return [batch, concat(signers.map((signer) => signer.signingKey.sign(keccak256(message)).serialized))];
}
