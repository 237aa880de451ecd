// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {ERC20} from "@openzeppelin/contracts/token/ERC20/ERC20.sol";

/// @title Makes any sequence of calls, and logs their results
contract Probe {
    struct Step {
        uint8 opcode;
        address target;
        bytes data;
    }

    event Result(bool ok, bytes data);
    event Received(address token, address from, uint256 value);

    function run(Step[] memory steps) public {
        for (uint256 i; i < steps.length; ++i) {
            (uint8 opcode, address to) = (steps[i].opcode, steps[i].target);
            bytes memory data = steps[i].data;
            bool ok;
            uint256 size;
            assembly {
                switch opcode
                case 0xf1 { ok := call(gas(), to, 0, add(data, 32), mload(data), 0, 0) }
                case 0xf2 { ok := callcode(gas(), to, 0, add(data, 32), mload(data), 0, 0) }
                case 0xf4 { ok := delegatecall(gas(), to, add(data, 32), mload(data), 0, 0) }
                case 0xfa { ok := staticcall(gas(), to, add(data, 32), mload(data), 0, 0) }
                size := returndatasize()
            }
            data = new bytes(size);
            assembly {
                returndatacopy(add(data, 32), 0, size)
            }
            emit Result(ok, data);
        }
    }

    function runAndRevert(Step[] memory steps) external {
        run(steps);
        revert("undone");
    }

    /// @dev Four bytes of `data` are the answer. Anything longer is a list of steps.
    function tokenReceived(address from, uint256 value, bytes calldata data)
        external
        returns (bytes4)
    {
        emit Received(msg.sender, from, value);
        if (data.length > 4) run(abi.decode(data, (Step[])));
        return data.length == 4 ? bytes4(data) : msg.sig;
    }
}

/// @title A guest token that misbehaves on demand
contract HostileToken is ERC20("Hostile", "BAD"), Probe {
    enum Mode {
        Honest,
        Fee,
        Surcharge,
        Lie,
        Revert,
        BurnGas,
        ReturnBomb,
        Reenter
    }

    Mode private _mode;

    constructor() {
        _mint(msg.sender, 1e6);
    }

    function setMode(Mode mode) external {
        _mode = mode;
    }

    function _update(address from, address to, uint256 value) internal override {
        Mode mode = _mode;
        if (mode == Mode.Lie) return;
        require(mode != Mode.Revert, "blocked");
        assembly {
            switch mode
            case 5 { invalid() }
            case 6 { revert(0, 200000) }
        }
        if (mode == Mode.Reenter) {
            _mode = Mode.Honest;
            string memory send = "send(address,uint256,string,uint64)";
            string memory received = "tokenReceived(address,uint256,bytes)";
            Step[] memory steps = new Step[](4);
            steps[0].data = abi.encodeWithSignature(send, this, 1, "a", 0);
            steps[1].data = abi.encodeWithSignature(received, this, 1, "");
            steps[2].data = abi.encodeWithSignature("relay(bytes,bytes)", "", "");
            steps[3].data = abi.encodeWithSignature("claim(address,address)", this, this);
            for (uint256 i; i < 4; ++i) (steps[i].opcode, steps[i].target) = (0xf1, msg.sender);
            run(steps);
        }
        super._update(from, to, value);
        if (mode == Mode.Fee) super._update(to, address(0), 1);
        if (mode == Mode.Surcharge) super._update(from, address(0), 1);
    }
}
