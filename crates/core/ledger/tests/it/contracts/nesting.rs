//! Random trees of calls that pay, read and revert, against a model.

use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

const CALL: &str = "f1";
const DELEGATECALL: &str = "f4";
const STATICCALL: &str = "fa";
const STOP: &str = "00";
const REVERT: &str = "5f5ffd";
const INVALID: &str = "fe";
const STEP_GAS: usize = 40_000;
const FEE: u128 = 1;
const FUNDS: u128 = 100;

#[derive(Debug, Clone)]
enum Step {
    /// Pays one of three addresses that have no wallet yet, and ignores a failure.
    Pay(u8, u128),
    /// Logs the contract's balance.
    Read,
    /// Calls the contract itself with this opcode. The frame ends with the last code.
    Frame(&'static str, Vec<Step>, &'static str),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let pay = (1u8..4, 1u128..40).prop_map(|(to, amount)| Step::Pay(to, amount));
    let step = prop_oneof![3 => pay, 1 => Just(Step::Read)].prop_recursive(4, 16, 3, |inner| {
        let opcodes = select(&[CALL, CALL, CALL, DELEGATECALL, STATICCALL][..]);
        let ends = select(&[STOP, STOP, STOP, REVERT, INVALID][..]);
        (opcodes, vec(inner, 1..4), ends)
            .prop_map(|(opcode, steps, end)| Step::Frame(opcode, steps, end))
    });
    vec(step, 1..8)
}

/// Appends a frame and those in it to the contract, which jumps to the length of its call data.
/// Adds enough gas for them, and returns the frame's offset.
fn assemble(code: &mut String, contract_gas: &mut usize, steps: &[Step], end: &str) -> usize {
    let (facade, mut own) = (hex::encode(FACADE.0), "5b".to_owned());
    for step in steps {
        let before = *contract_gas;
        *contract_gas += 2 * STEP_GAS;
        own += &match step {
            Step::Pay(to, amount) => format!(
                "63a9059cbb5f5273{}60205260{amount:02x}6040525f5f6044601c5f73{facade}61{STEP_GAS:04x}f150",
                hex::encode([*to; 20])
            ),
            Step::Read => format!("6370a082315f523060205260205f6024601c73{facade}5afa5060205fa0"),
            Step::Frame(opcode, steps, end) => {
                let offset = assemble(code, contract_gas, steps, end);
                let (gas, value) = (
                    *contract_gas - before - 2 * STEP_GAS,
                    if *opcode == CALL { "5f" } else { "" },
                );
                format!("5f5f61{offset:04x}5f{value}3062{gas:06x}{opcode}50")
            }
        };
    }
    let offset = code.len() / 2;
    *code += &(own + end);
    offset
}

/// The balances of the contract and the three payees, the payments, and the balances logged.
#[derive(Debug, Clone, Default, PartialEq)]
struct Model([u128; 4], Vec<u128>, Vec<u128>);

impl Model {
    fn run(&mut self, steps: &[Step]) {
        for step in steps {
            match *step {
                Step::Pay(to, amount) if amount <= self.0[0] => {
                    let fee = FEE.min(amount - 1);
                    self.0[0] -= amount;
                    self.0[usize::from(to)] += amount - fee;
                    self.1.extend([amount - fee, fee].into_iter().filter(|it| *it > 0));
                }
                Step::Read => self.2.push(self.0[0]),
                Step::Frame(CALL | DELEGATECALL, ref steps, STOP) => self.run(steps),
                _ => {}
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(debug_assertions) { 64 } else { 5_000 }))]

    #[test]
    fn exactly_the_payments_of_surviving_frames_are_made(steps in steps()) {
        let (mut code, mut gas) = ("3656".to_owned(), 0);
        let entry_point = assemble(&mut code, &mut gas, &steps, STOP);
        prop_assume!(gas < 7_500_000);
        let mut state = ledger(&["policy: p = fee 1 + 0 bp to bank, contracts deduct", "rules: registration open"]);
        let contract = state.deploy(&code);
        state.call("alice", FACADE, transfer_input(contract, FUNDS));
        let entry = state.call("alice", contract, vec![0; entry_point]);
        let mut model = Model([FUNDS, 0, 0, 0], Vec::new(), Vec::new());
        model.run(&steps);
        let logged = |address| {
            let logs = last_call(&entry).logs.iter().filter(|log| log.address == address);
            logs.map(|log| U256::from_be_slice(&log.data).to()).collect::<Vec<u128>>()
        };
        let holders = [contract, Address([1; 20]), Address([2; 20]), Address([3; 20])];
        prop_assert_eq!(&Model(holders.map(|it| state.yen(it)), logged(FACADE), logged(contract)), &model);
        prop_assert!(entry.postings().unwrap().iter().map(|it| it.amount.0).eq(model.1));
        let opened = entry.rows.iter().filter(|row| matches!(row.record, kanjo_types::Record::Wallet(_)));
        prop_assert_eq!(opened.count(), model.0[1..].iter().filter(|paid| **paid > 0).count());
    }
}
