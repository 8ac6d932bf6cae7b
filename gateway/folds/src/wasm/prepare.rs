//! Reads a module before `wasmi` does: validates it, estimates its memory, and rewrites its functions for exact fuel.
//!
//! `wasmi` cannot be interrupted while it compiles, and two bytes of a module can become hundreds. So each part is counted before
//! it is validated, and the first one beyond the limit ends the work.
//!
//! The estimates follow the data structures of `wasmi`, and need a check at each of its upgrades.

use wasmparser::{
    BinaryReaderError, BlockType, DataKind, ElementItems, ElementKind, FrameKind, FuncValidator,
    FuncValidatorAllocations, FunctionBody, Operator, Parser, Payload, ValType, ValidPayload, Validator,
    ValidatorResources, WasmFeatures, WasmModuleResources,
};

use super::growth::REFERENCE_BYTES;
use super::metering::{NO_RESULT, Sections, Start, write_number, write_with_number};
use crate::error::{Cause, FoldError};

/// The most memory of a compiled module.
pub(super) const PROGRAM_BYTES_MAX: usize = 64 << 20;

/// What `wasmi` supports.
const FEATURES: WasmFeatures = WasmFeatures::WASM2
    .difference(WasmFeatures::SIMD)
    .union(WasmFeatures::MULTI_MEMORY)
    .union(WasmFeatures::TAIL_CALL)
    .union(WasmFeatures::EXTENDED_CONST);
/// The magic number and the version.
const HEADER_BYTES: usize = 8;

// Estimates of the memory that `wasmi` needs. They also bound the time of a compilation.
/// An engine, or an empty store.
const BASE_BYTES: usize = 16 << 10;
/// A type, a function, a global, an export, a segment, or a level of nested blocks.
const ITEM_BYTES: usize = 128;
const INSTRUCTION_BYTES: usize = 16;
/// A variable or a constant, which becomes a part of the instruction that uses it.
const OPERAND_BYTES: usize = 2;
/// A value that a branch, a block or a call copies.
const COPY_BYTES: usize = 20;
/// A byte of a type or of a constant expression.
const DECODED_BYTES: usize = 12;

type Function = FuncValidator<ValidatorResources>;

/// A valid module without imports.
pub(super) struct Prepared {
    /// What `wasmi` compiles.
    pub(super) module: Vec<u8>,
    pub(super) size: Size,
}

/// The memory that a module needs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Size {
    /// The compiled module.
    pub(super) program: usize,
    /// Each instance, beside its linear memory and its tables.
    pub(super) instance: usize,
}

pub(super) fn prepare(module: &[u8]) -> Result<Prepared, FoldError> {
    let (mut parser, mut validator) = (Parser::new(0), Validator::new_with_features(FEATURES));
    parser.set_features(FEATURES);
    let mut size = Size { program: BASE_BYTES, instance: BASE_BYTES };
    let mut sections: Vec<(u8, Vec<u8>)> = Vec::new();
    let mut allocations = FuncValidatorAllocations::default();
    for payload in parser.parse_all(module) {
        let payload = payload.map_err(invalid)?;
        size.add_section(&payload)?;
        if let ValidPayload::Func(function, body) = validator.payload(&payload).map_err(invalid)? {
            let mut function = function.into_validator(allocations);
            let body = prepare_function(module, &body, &mut function, &mut size)?;
            allocations = function.into_allocations();
            let (_, code) = sections.last_mut().expect("invariant: functions follow the start of their section");
            write_number(body.len(), code);
            code.extend(body);
        } else if let Some((id, range)) = payload.as_section() {
            let mut content = Vec::new();
            match payload {
                Payload::CustomSection(_) => continue,
                Payload::CodeSectionStart { count, .. } => write_number(count as usize, &mut content),
                _ => content.extend_from_slice(&module[range]),
            }
            sections.push((id, content));
        }
    }
    let mut module = module[..HEADER_BYTES].to_vec();
    for (id, content) in sections {
        write_with_number(id, content.len(), &mut module);
        module.extend(content);
    }
    Ok(Prepared { module, size })
}

/// Validates and counts a function, and returns its new body.
fn prepare_function(
    module: &[u8],
    body: &FunctionBody<'_>,
    function: &mut Function,
    size: &mut Size,
) -> Result<Vec<u8>, FoldError> {
    let mut reader = body.get_binary_reader();
    function.read_locals(&mut reader).map_err(invalid)?;
    size.add(function.len_locals() as usize * OPERAND_BYTES, 0)?;
    let (code, mut sections, mut depth_max) = (reader.clone(), Sections::new(), 1);
    while !reader.eof() {
        let offset = reader.original_position();
        let operator = reader.read_operator().map_err(invalid)?;
        let is_deeper = function.control_stack_height() > depth_max;
        depth_max += u32::from(is_deeper);
        size.add(instruction_bytes(&operator, function) + usize::from(is_deeper) * ITEM_BYTES, 0)?;
        sections.offer(|| Some(Start { offset, result: result_without_operands(function)? }));
        function.op(offset, &operator).map_err(invalid)?;
        sections.add(&operator);
    }
    function.finish(reader.original_position()).map_err(invalid)?;
    let mut out = module[body.range().start..code.original_position()].to_vec();
    sections.write(module, code, &mut out).map_err(invalid)?;
    Ok(out)
}

impl Size {
    fn add(&mut self, program: usize, instance: usize) -> Result<(), FoldError> {
        (self.program, self.instance) = (self.program + program, self.instance + instance);
        if self.program > PROGRAM_BYTES_MAX {
            let message = format!("the compiled module needs more memory than {PROGRAM_BYTES_MAX} bytes");
            return Err(FoldError::new(Cause::ModuleSize, message));
        }
        Ok(())
    }

    /// Counts everything but the code of functions.
    fn add_section(&mut self, payload: &Payload<'_>) -> Result<(), FoldError> {
        let bytes = payload.as_section().map_or(0, |(_, range)| range.len());
        let items = |count: u32| count as usize * ITEM_BYTES;
        match payload {
            Payload::ImportSection(imports) => imports.clone().into_iter().try_for_each(|import| {
                let wasmparser::Import { module, name, .. } = import.map_err(invalid)?;
                let message = format!("the module imports {module}.{name}: modules of folds have no imports");
                Err(FoldError::new(Cause::Module, message))
            }),
            Payload::TypeSection(types) => self.add(items(types.count()) + bytes * DECODED_BYTES, 0),
            Payload::FunctionSection(functions) => self.add(items(functions.count()), items(functions.count())),
            Payload::TableSection(tables) => self.add(bytes * DECODED_BYTES, items(tables.count())),
            Payload::GlobalSection(globals) => self.add(bytes * DECODED_BYTES, items(globals.count())),
            // The validator, the module and each instance have a map with the names.
            Payload::ExportSection(exports) => {
                let map = items(exports.count()) + bytes;
                self.add(2 * map, map)
            }
            Payload::ElementSection(segments) => {
                self.add(items(segments.count()) + bytes * DECODED_BYTES, items(segments.count()))?;
                segments.clone().into_iter().try_for_each(|segment| {
                    let segment = segment.map_err(invalid)?;
                    let entries = match (segment.kind, segment.items) {
                        (ElementKind::Passive, ElementItems::Functions(entries)) => entries.count(),
                        (ElementKind::Passive, ElementItems::Expressions(_, entries)) => entries.count(),
                        (ElementKind::Active { .. } | ElementKind::Declared, _) => 0,
                    };
                    self.add(0, entries as usize * REFERENCE_BYTES)
                })
            }
            // Instances share the bytes of the segments.
            Payload::DataSection(segments) => {
                self.add(items(segments.count()) + bytes, items(segments.count()))?;
                segments.clone().into_iter().try_for_each(|segment| match segment.map_err(invalid)?.kind {
                    DataKind::Active { offset_expr, .. } => {
                        self.add(offset_expr.get_binary_reader().bytes_remaining() * DECODED_BYTES, 0)
                    }
                    DataKind::Passive => Ok(()),
                })
            }
            _ => Ok(()),
        }
    }
}

/// The size of an instruction, with the copies of the values that it passes on. It may be invalid.
fn instruction_bytes(operator: &Operator<'_>, function: &Function) -> usize {
    let of_type = |index| {
        let (parameters, results) = signature(function, BlockType::FuncType(index));
        parameters + results
    };
    let of_label = |depth: u32| {
        function.get_control_frame(depth as usize).map_or(0, |frame| {
            let (parameters, results) = signature(function, frame.block_type);
            if frame.kind == FrameKind::Loop { parameters } else { results }
        })
    };
    let copies = match operator {
        Operator::LocalGet { .. } | Operator::I32Const { .. } | Operator::I64Const { .. } => return OPERAND_BYTES,
        Operator::Nop | Operator::Drop => return OPERAND_BYTES,
        Operator::Block { blockty } | Operator::Loop { blockty } | Operator::If { blockty } => {
            let (parameters, results) = signature(function, *blockty);
            // The start of a block searches the stack for variables.
            2 * parameters + results + function.operand_stack_height() as usize / COPY_BYTES
        }
        Operator::Else | Operator::End => of_label(0),
        Operator::Br { relative_depth } | Operator::BrIf { relative_depth } => of_label(*relative_depth),
        Operator::BrTable { targets } => (targets.len() as usize + 1) * of_label(targets.default()).max(1),
        Operator::Return => of_label(function.control_stack_height().saturating_sub(1)),
        Operator::Call { function_index } | Operator::ReturnCall { function_index } => {
            function.resources().type_index_of_function(*function_index).map_or(0, of_type)
        }
        Operator::CallIndirect { type_index, .. } | Operator::ReturnCallIndirect { type_index, .. } => {
            of_type(*type_index)
        }
        _ => 0,
    };
    INSTRUCTION_BYTES + copies * COPY_BYTES
}

/// The numbers of parameters and results.
fn signature(function: &Function, block: BlockType) -> (usize, usize) {
    match block {
        BlockType::Empty => (0, 0),
        BlockType::Type(_) => (0, 1),
        BlockType::FuncType(index) => function.resources().sub_type_at(index).map_or((0, 0), |found| {
            let found = found.unwrap_func();
            (found.params().len(), found.results().len())
        }),
    }
}

/// The encoded result type of the current block, if a section can begin here.
fn result_without_operands(function: &Function) -> Option<u8> {
    let frame = function.get_control_frame(0)?;
    if frame.unreachable || frame.height != function.operand_stack_height() as usize {
        return None;
    }
    let results: &[ValType] = match &frame.block_type {
        BlockType::Empty => &[],
        BlockType::Type(result) => std::slice::from_ref(result),
        BlockType::FuncType(index) => function.resources().sub_type_at(*index)?.unwrap_func().results(),
    };
    match results {
        [] => Some(NO_RESULT),
        [ValType::I32] => Some(0x7f),
        [ValType::I64] => Some(0x7e),
        [ValType::F32] => Some(0x7d),
        [ValType::F64] => Some(0x7c),
        _ => None,
    }
}

fn invalid(error: BinaryReaderError) -> FoldError {
    FoldError::new(Cause::Module, format!("the module is not valid: {error}"))
}
