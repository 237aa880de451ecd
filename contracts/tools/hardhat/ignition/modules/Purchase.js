import { buildModule } from "@nomicfoundation/hardhat-ignition/modules";

const { KANJO_TOKEN, SELLER } = process.env;

export default buildModule("Purchase", (m) => {
  const token = m.contractAt("IKanjoToken", KANJO_TOKEN);
  const escrow = m.contract("Escrow", [token, SELLER, SELLER, 42, 2n ** 63n]);
  m.call(escrow, "fund", [], { after: [m.call(token, "approve", [escrow, 42])] });
  return { escrow };
});
