/** Turns a result of `map` back into the decoded form of its schema types, which Parquet's columns take. */
import { Decimal, type Decoded } from '../../../records/values/cursor.ts';
import type { Layout, LayoutType } from '../../../records/values/layout.ts';
import { replaceInexact } from '../../map/numbers.ts';

/** @param scale that of a decimal column. */
function numberOf(text: string, scale: number | undefined): Decoded {
  const [, whole, fraction = '', exponent = 0] = /^(-?\d{1,99})(?:\.(\d{1,99}))?(?:e([+-]?\d\d?))?$/i.exec(text) ?? [];
  if (whole === undefined || (scale === undefined && String(Number(text)) === text && text.length < 16))
    return Number(text);
  const [unscaled, own] = [BigInt(whole + fraction), fraction.length - Number(exponent)];
  if (scale !== undefined)
    return scale < own ? Number(text) : new Decimal(unscaled * 10n ** BigInt(scale - own), scale);
  return own > 0 ? new Decimal(unscaled, own) : unscaled * 10n ** BigInt(-own);
}

export function decodeMapped(json: string, { types, roots }: Layout): Decoded {
  const inexact = replaceInexact(json);
  const decode = (data: unknown, index = -1): Decoded => {
    const type: LayoutType = types[index] ?? { kind: 'null' };
    if (data === null) return null;
    if (type.kind === 'union') {
      const branches = type.branches.filter((branch) => types[branch]?.kind !== 'null');
      return decode(data, branches.length === 1 ? branches[0] : -1);
    }
    const items = 'items' in type ? type.items : -1;
    // JSONata yields the only item of an array in place of the array.
    if (type.kind === 'array' || Array.isArray(data)) return [data].flat().map((item) => decode(item, items));
    if (typeof data === 'object') {
      const fields = new Map(type.kind === 'record' ? type.fields.map(({ name, type }) => [name, type]) : []);
      return new Map(Object.entries(data).map(([name, member]) => [name, decode(member, fields.get(name) ?? items)]));
    }
    const isBytes = type.kind === 'bytes' || type.kind === 'fixed';
    if (type.kind === 'float' || type.kind === 'double') return Number(data);
    if (typeof data !== 'number') return isBytes ? Buffer.from(String(data), 'base64') : (data as Decoded);
    return numberOf(
      inexact?.originals.get(String(data)) ?? String(data),
      isBytes ? (type.logical?.scale ?? 0) : undefined,
    );
  };
  return decode(JSON.parse(inexact?.json ?? json), roots[0]);
}
