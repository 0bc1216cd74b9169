/**
 * How a queued message is to be delivered, packed into the 48-bit tag of its queue entry. Part of the storage format.
 * From the lowest bit: QoS (2), RETAIN (1), several identifiers (1), prefix index (16), Subscription Identifier (28).
 */
import type { Qos } from './packets.ts';

const RETAIN = 4;
const SEVERAL_IDS = 8;
const ID_UNIT = 2 ** 20;

export const tagOf = (qos: number, retain: boolean, prefix: number, ids: readonly number[]): number =>
  (qos | (retain ? RETAIN : 0) | (ids.length > 1 ? SEVERAL_IDS : 0) | (prefix << 4)) +
  (ids.length > 0 ? (ids[0] as number) * ID_UNIT : 0);

export const tagQos = (tag: number): Qos => (tag & 3) as Qos;
export const tagRetain = (tag: number): boolean => (tag & RETAIN) !== 0;
export const tagPrefix = (tag: number): number => (tag >> 4) & 0xffff;
export const withPrefix = (tag: number, prefix: number): number => tag + ((prefix - tagPrefix(tag)) << 4);
export const tagId = (tag: number): number => Math.floor(tag / ID_UNIT);
/** The other identifiers are looked up at delivery. */
export const tagHasSeveralIds = (tag: number): boolean => (tag & SEVERAL_IDS) !== 0;
