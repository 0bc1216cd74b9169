/** Compares and rewrites decimal numbers by their digits. */
import { Refusal } from '../../kind.ts';

/** The value is `digits` × 10 ^ `exponent`. The digits neither begin nor end with a zero. */
interface Digits {
  readonly digits: string;
  readonly exponent: number;
}

/** What `numeric` holds. */
const [DECIMAL_BYTES_MAX, SCALE_MAX] = [65_536, 131_072];
const BIGINT_DIGITS = 19;

function digitsOf(text: string): Digits | undefined {
  const [all, whole = '', fraction = '', power = 0] =
    /^[+-]?(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i.exec(text.trim()) ?? [];
  if (all === undefined) return undefined;
  const digits = (whole + fraction).replace(/^0+/, '');
  let end = digits.length;
  while (digits[end - 1] === '0') end--;
  return { digits: digits.slice(0, end), exponent: end && Number(power) - fraction.length + digits.length - end };
}

/** Whether the number needs more than `scale` decimal places. */
export function exceedsScale(text: string, scale: number): boolean {
  const number = digitsOf(text);
  return number !== undefined && number.digits !== '' && -number.exponent > scale;
}

/** Writes `1e3` and `12.0` as the integer types and `money` want them. Any other text is returned as it is. */
export function withoutExponent(text: string): string {
  const number = digitsOf(text);
  if (number === undefined || Math.max(number.digits.length, Math.abs(number.exponent)) > BIGINT_DIGITS) return text;
  const unscaled = BigInt(number.digits) * (text.trim()[0] === '-' ? -1n : 1n);
  return number.exponent < 0
    ? withPoint(unscaled, -number.exponent)
    : String(unscaled * 10n ** BigInt(number.exponent));
}

/** Whether the nearest float, printed with as many digits as the number has, is another number. */
export function exceedsFloat(text: string, isSingle: boolean): boolean {
  const number = text.length > (isSingle ? 6 : 15) ? digitsOf(text) : undefined;
  if (number === undefined || number.digits === '') return false;
  const float = isSingle ? Math.fround(Number(text)) : Number(text);
  const spellings = [String(float), float.toPrecision(Math.min(100, number.digits.length))];
  if (spellings.some((spelling) => digitsOf(spelling)?.digits === number.digits)) return false;
  // Other printers round a tie to the even digit, whereas toPrecision rounds it up.
  return digitsOf(float.toPrecision(100))?.digits !== `${number.digits}5`;
}

/** Kafka Connect has a decimal as a big-endian two's complement integer, and the scale in its schema. */
export function decimalOf(bytes: Buffer, scale = Number.NaN): string {
  if (bytes.length === 0 || bytes.length > DECIMAL_BYTES_MAX || !Number.isInteger(scale) || Math.abs(scale) > SCALE_MAX)
    throw new Refusal(`a decimal of ${bytes.length} bytes with the scale ${scale} is out of range`);
  const unscaled = BigInt.asIntN(8 * bytes.length, BigInt(`0x${bytes.toString('hex')}`));
  return scale > 0 ? withPoint(unscaled, scale) : `${unscaled}${scale < 0 ? `e${-scale}` : ''}`;
}

export function withPoint(unscaled: bigint, scale: number): string {
  const digits = String(unscaled < 0n ? -unscaled : unscaled).padStart(scale + 1, '0');
  return `${unscaled < 0n ? '-' : ''}${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
}
