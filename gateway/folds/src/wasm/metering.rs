//! Rewrites functions so that their fuel is close to the number of instructions that they execute.
//!
//! `wasmi` charges a function, a `loop` or an arm of an `if` at its start, for all instructions in it, also those that a branch
//! skips. So each step of an interpreter such as QuickJS would pay for every case of its `switch`. This wraps code that follows a
//! branch or its target in a `loop` that never repeats, a *section*, which is charged only when it is reached.
//!
//! **Invariant:** the result depends only on the module, and computes the same. Gateways must agree on the event at which fuel ends.

use wasmparser::{BinaryReader, BinaryReaderError, Operator};

/// The most instructions that are charged together although a branch may skip them. Each section costs a little time.
const SKIPPABLE_MAX: u32 = 16;

const LOOP: u8 = 0x03;
const END: u8 = 0x0b;
const BR: u8 = 0x0c;
const BR_IF: u8 = 0x0d;
const BR_TABLE: u8 = 0x0e;
/// The type of a block without parameters and results.
pub(super) const NO_RESULT: u8 = 0x40;

/// A place where a section can begin: the code is reachable, and its block has no operands on the stack.
#[derive(Clone, Copy)]
pub(super) struct Start {
    /// The position of the next instruction in the module.
    pub(super) offset: usize,
    /// The encoded result type of the block. Its last section has the same.
    pub(super) result: u8,
}

/// Chooses the sections of one valid function, instruction by instruction.
pub(super) struct Sections {
    starts: Vec<Start>,
    /// For each charge, its instructions that a branch may skip.
    skippable: Vec<u32>,
    /// For each open block, the index of the charge that pays for its next instruction.
    charges: Vec<usize>,
    search: NextSection,
}

/// The search for the start of the next section.
#[derive(Clone, Copy)]
enum NextSection {
    /// No branch has occurred since the last charge.
    Idle,
    Wanted,
    /// A section begins here if enough instructions follow. `block` is an index of `charges`.
    Found {
        start: Start,
        block: usize,
    },
}

impl Sections {
    pub(super) fn new() -> Sections {
        Sections { starts: Vec::new(), skippable: vec![0], charges: vec![0], search: NextSection::Idle }
    }

    /// Offers the place before the next instruction.
    pub(super) fn offer(&mut self, start: impl FnOnce() -> Option<Start>) {
        if matches!(self.search, NextSection::Wanted)
            && let Some(start) = start()
        {
            self.search = NextSection::Found { start, block: self.charges.len() - 1 };
        }
    }

    /// Adds an instruction that was validated.
    pub(super) fn add(&mut self, operator: &Operator<'_>) {
        let block = self.charges.len() - 1;
        match operator {
            Operator::Block { .. } => self.charges.push(self.charges[block]),
            Operator::Loop { .. } | Operator::If { .. } => {
                self.count();
                self.charges.push(0);
                self.charge_from(block + 1);
            }
            Operator::Else => self.charge_from(block),
            Operator::End => {
                self.charges.pop();
                self.search = NextSection::Wanted;
            }
            Operator::BrIf { .. } => {
                self.count();
                self.search = NextSection::Wanted;
            }
            _ => self.count(),
        }
    }

    fn count(&mut self) {
        let skippable = &mut self.skippable[self.charges[self.charges.len() - 1]];
        *skippable += u32::from(!matches!(self.search, NextSection::Idle));
        if let NextSection::Found { start, block } = self.search
            && *skippable > SKIPPABLE_MAX
        {
            self.starts.push(start);
            self.charge_from(block);
        }
    }

    /// Begins a charge for a block and those within it.
    fn charge_from(&mut self, block: usize) {
        self.charges[block..].fill(self.skippable.len());
        self.skippable.push(0);
        self.search = NextSection::Idle;
    }

    /// Appends the instructions of the function, which `code` reads from `module`, with the sections.
    pub(super) fn write(
        self,
        module: &[u8],
        mut code: BinaryReader<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), BinaryReaderError> {
        let (mut starts, mut blocks) = (self.starts.into_iter().peekable(), vec![Block::default()]);
        while let Some(block) = blocks.last_mut() {
            let offset = code.original_position();
            if let Some(start) = starts.next_if(|start| start.offset == offset) {
                block.begin_section(start.result, out);
            }
            let (operator, sections) = (code.read_operator()?, block.sections());
            if matches!(operator, Operator::Else | Operator::End) {
                block.end_section(out);
            }
            // A branch also leaves the sections of the blocks that it leaves.
            let label =
                |depth: u32| depth as usize + sections - blocks[blocks.len() - 1 - depth as usize].outer_sections;
            match &operator {
                Operator::Br { relative_depth } => write_with_number(BR, label(*relative_depth), out),
                Operator::BrIf { relative_depth } => write_with_number(BR_IF, label(*relative_depth), out),
                Operator::BrTable { targets } => {
                    write_with_number(BR_TABLE, targets.len() as usize, out);
                    for depth in targets.targets().chain([Ok(targets.default())]) {
                        write_number(label(depth?), out);
                    }
                }
                _ => out.extend_from_slice(&module[offset..code.original_position()]),
            }
            match operator {
                Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => {
                    blocks.push(Block { outer_sections: sections, section: None });
                }
                Operator::End => drop(blocks.pop()),
                _ => {}
            }
        }
        Ok(())
    }
}

/// A block that is being written. Its sections follow each other, so at most one is open.
#[derive(Default)]
struct Block {
    /// The open sections of the blocks around it.
    outer_sections: usize,
    /// Where the type of its open section was written, and the result type of the block.
    section: Option<(usize, u8)>,
}

impl Block {
    fn sections(&self) -> usize {
        self.outer_sections + usize::from(self.section.is_some())
    }

    fn begin_section(&mut self, result: u8, out: &mut Vec<u8>) {
        out.extend(self.section.map(|_| END));
        out.extend([LOOP, NO_RESULT]);
        self.section = Some((out.len() - 1, result));
    }

    fn end_section(&mut self, out: &mut Vec<u8>) {
        if let Some((position, result)) = self.section.take() {
            out[position] = result;
            out.push(END);
        }
    }
}

/// Appends a byte and a number.
pub(super) fn write_with_number(byte: u8, number: usize, out: &mut Vec<u8>) {
    out.push(byte);
    write_number(number, out);
}

/// Appends a number as LEB128.
pub(super) fn write_number(mut number: usize, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}
