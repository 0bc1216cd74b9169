/** Compares two decimal numbers by all their digits. The sandbox of `map` runs its source, so it uses no other module. */
export function compareDecimals(left: string, right: string): number {
  const [one, other] = [left, right].map((text) => {
    const [mantissa = '', exponent = '0'] = text.replace(/^[+-]/, '').split(/e/i);
    const [whole = '', fraction = ''] = mantissa.split('.');
    const digits = (whole + fraction).replace(/^0+/, '');
    const sign = digits === '' ? 0 : text[0] === '-' ? -1 : 1;
    return { sign, digits, magnitude: digits.length - fraction.length + Number(exponent) };
  }) as [Parts, Parts];
  if (one.sign !== other.sign || one.sign === 0) return Math.sign(one.sign - other.sign);
  if (one.magnitude !== other.magnitude) return one.magnitude > other.magnitude ? one.sign : -one.sign;
  const [first, second] = [one.digits.padEnd(other.digits.length, '0'), other.digits.padEnd(one.digits.length, '0')];
  return first === second ? 0 : first > second ? one.sign : -one.sign;
}

interface Parts {
  readonly sign: number;
  readonly digits: string;
  readonly magnitude: number;
}
