/**
 * Assembles the inner loop of arena-crc.ts as a WebAssembly binary, so that no build tool is needed. In WAT, where
 * FIRST and SECOND are the arguments of {@link foldingCode}:
 *
 *     (module
 *       (import "m" "scratch" (memory $scratch 1))
 *       (import "m" "data" (memory $data 1 65536 shared))
 *       (func (export "fold") (param $at i32) (param $end i32) (param $from i32) (param $to i32)
 *         (loop $step
 *           ;; Unrolled for N = 0, 16, 32, 48:
 *           local.get $to
 *           (v128.load $data offset=N align=1 (local.get $at))
 *           (v128.load $scratch offset=N align=1 (local.get $from))
 *           v128.xor
 *           (v128.load $scratch offset=N+FIRST align=1 (local.get $from))
 *           v128.xor
 *           (v128.load $scratch offset=N+SECOND align=1 (local.get $from))
 *           v128.xor
 *           v128.store $scratch offset=N align=1
 *           ;; Once per iteration:
 *           (local.set $at (i32.add (local.get $at) (i32.const 64)))
 *           (local.set $from (i32.add (local.get $from) (i32.const 64)))
 *           (local.set $to (i32.add (local.get $to) (i32.const 64)))
 *           (br_if $step (i32.lt_u (local.get $at) (local.get $end))))))
 */

const [TYPE, IMPORT, FUNCTION, EXPORT, CODE] = [1, 2, 3, 7, 10];
const [I32, FUNCTION_TYPE, NO_VALUE] = [0x7f, 0x60, 0x40];
const [LOOP, END, BRANCH_IF, GET, SET, CONST, LESS, ADD] = [0x03, 0x0b, 0x0d, 0x20, 0x21, 0x41, 0x49, 0x6a];
const VECTOR = 0xfd;
const [LOAD, STORE, XOR] = [0x00, 0x0b, 0x51];
/** Memory indexes, in import order. */
const [SCRATCH, DATA] = [0, 1];
/** Flag in a load's alignment byte: an explicit memory index follows. */
const OTHER_MEMORY = 0x40;
const SHARED_WITH_MAXIMUM = 3;
const MEMORY_PAGES_MAX = 65_536;
/** Local indexes of the parameters of `fold`. */
const [AT, END_AT, FROM, TO] = [0, 1, 2, 3];

const VECTOR_BYTES = 16;
/** Bytes processed per loop iteration. */
export const STEP_BYTES = 64;

/**
 * Returns the module's binary. For each `i` below `end - at`, which must be a multiple of 64, `fold` computes
 * `scratch[to + i] = data[at + i] ^ scratch[from + i] ^ scratch[from + first + i] ^ scratch[from + second + i]`.
 */
export function foldingCode(first: number, second: number): Uint8Array {
  const step: number[] = [];
  for (let at = 0; at < STEP_BYTES; at += VECTOR_BYTES) {
    step.push(...get(TO), ...get(AT), ...load(DATA, at), ...get(FROM), ...load(SCRATCH, at), VECTOR, XOR);
    for (const distance of [first, second]) step.push(...get(FROM), ...load(SCRATCH, at + distance), VECTOR, XOR);
    step.push(VECTOR, STORE, 0, ...number(at));
  }
  const onwards = [AT, FROM, TO].flatMap((local) => [...get(local), CONST, ...signed(STEP_BYTES), ADD, SET, local]);
  const loop = [LOOP, NO_VALUE, ...step, ...onwards, ...get(AT), ...get(END_AT), LESS, BRANCH_IF, 0, END];
  const body = sized([0, ...loop, END]);
  const scratch = [...name('m'), ...name('scratch'), 2, 0, 1];
  const data = [...name('m'), ...name('data'), 2, SHARED_WITH_MAXIMUM, 1, ...number(MEMORY_PAGES_MAX)];
  return Uint8Array.from([
    ...[0, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
    ...section(TYPE, [[FUNCTION_TYPE, ...list([[I32], [I32], [I32], [I32]]), 0]]),
    ...section(IMPORT, [scratch, data]),
    ...section(FUNCTION, [[0]]),
    ...section(EXPORT, [[...name('fold'), 0, 0]]),
    ...section(CODE, [body]),
  ]);
}

const get = (local: number): number[] => [GET, local];

function load(memory: number, offset: number): number[] {
  return [VECTOR, LOAD, ...(memory === 0 ? [0] : [OTHER_MEMORY, memory]), ...number(offset)];
}

const section = (kind: number, items: number[][]): number[] => [kind, ...sized(list(items))];
const list = (items: number[][]): number[] => [...number(items.length), ...items.flat()];
const sized = (bytes: number[]): number[] => [...number(bytes.length), ...bytes];
const name = (text: string): number[] => sized([...Buffer.from(text)]);

/** Unsigned LEB128. */
function number(value: number): number[] {
  return value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...number(value >>> 7)];
}

/** Signed LEB128 of a non-negative value: the sign bit of the last byte must be clear. */
function signed(value: number): number[] {
  return value < 0x40 ? [value] : [(value & 0x7f) | 0x80, ...signed(value >>> 7)];
}
