/** Limits each user to a share of the budgets that all users draw on, so that the shares never add up to the whole. */
import type { Allowance, Principal } from '../access/access.ts';
import { type Fault, type FaultCode, fault } from '../faults.ts';
import { KIB } from '../limits.ts';
import { BUDGETS, type SharedBudgetName, type SharedBudgetRow } from './budgets.ts';

/** Stands for a user of whom only the name is known, to look up its allowance. */
export const accountOf = (user: string): Principal => ({ user, address: '', account: true });

export interface Budget {
  readonly name: SharedBudgetName;
  readonly size: number;
  /** How much of it is taken, including the objects without a user. */
  readonly used?: number;
  /** How much more the memory, or another limit, has room for. At 0 or less the caller's own check decides. */
  readonly room?: number;
  /** These two replace the values in the budget's row. */
  readonly unit?: string;
  readonly code?: FaultCode;
}

/**
 * The reserve is drawn on in steps. A user may grow to `holds` of the reserve, provided that `leaves` of it stays free.
 * The last step has room for 200 users, which is as many apps as a cluster can have.
 */
const RESERVE_STEPS = [
  { holds: 1 / 5, leaves: 3 / 5 },
  { holds: 1 / 50, leaves: 2 / 5 },
  { holds: 2 / 5 / 200, leaves: Number.NEGATIVE_INFINITY },
];
/** A tenth of a small budget would serve too few users, so a reserve has this much, up to a quarter of the budget. */
const RESERVE_MIN = 8;

/**
 * When other kinds of memory have taken most of a budget's room, its last step can be less than one object. It then has this
 * much, up to an eighth of what is left, so that some users can work rather than none.
 */
const STEP_BYTES_MIN = 8 * KIB;

/** The most that a user who has `held` may have, given what the other users have. */
function limitBesideOthers(held: number, { name, size, used = held, room }: Budget, share: number): number {
  if (size === Number.POSITIVE_INFINITY || (room !== undefined && room <= 0)) return Number.POSITIVE_INFINITY;
  const { sharing, unit } = BUDGETS[name];
  const { isCapped, reserve: fraction } = sharing;
  const whole = Math.min(size, used + (room ?? size));
  const wanted = Math.max(fraction * whole, Math.min(RESERVE_MIN, whole / 4));
  // A user who is alone gets all of its share.
  const reserve = isCapped ? Math.min(wanted, (1 - share) * whole) : wanted;
  const available = held + whole - used;
  let limit = Math.floor(available - reserve);
  for (const { holds, leaves } of RESERVE_STEPS)
    limit = Math.max(limit, Math.min(Math.ceil(holds * reserve), Math.floor(available - leaves * reserve)));
  const isSqueezed = unit.startsWith('bytes') && whole < size / 2;
  return isSqueezed ? Math.max(limit, Math.min(STEP_BYTES_MIN, Math.floor(available / 8))) : limit;
}

/** Returns a fault if `added` would take a user who has `held` beyond its share. The caller checks the budget as a whole. */
export function checkShare(
  allowance: Allowance | undefined,
  held: number,
  added: number,
  budget: Budget,
): Fault | null {
  if (allowance === undefined || allowance.share >= 1 || added <= 0) return null;
  const { user, share } = allowance;
  const row: SharedBudgetRow = BUDGETS[budget.name];
  const cap = row.sharing.isCapped ? Math.ceil(share * budget.size) : Number.POSITIVE_INFINITY;
  const limit = Math.min(cap, limitBesideOthers(held, budget, share));
  if (held + added <= limit) return null;
  const { unit = row.unit, code = row.code ?? 'INVALID_REQUEST' } = budget;
  const setting = limit === cap ? 'auth.userShare' : row.setting;
  const asked = added > 1 ? `, has ${held} and asked for ${added} more` : ` and has ${held}`;
  const reason = limit === cap ? '' : ', because the rest is in use or reserved for users who have less';
  const remedy = `${row.remedy ?? 'delete some'}${setting ? `, or raise ${setting}` : ''}`;
  return {
    ...fault(code, `user ${user} may have ${limit} ${unit}${asked}${reason}; ${remedy}`),
    hint: `Use less of this budget${setting ? `, or ask an administrator to raise ${setting}` : ''}.`,
    overShare: true,
  };
}

/** How much of one budget each user has taken. */
export class Usage {
  readonly #byUser = new Map<string, number>();
  #total = 0;

  get total(): number {
    return this.#total;
  }

  of(user: string | undefined): number {
    return user === undefined ? 0 : (this.#byUser.get(user) ?? 0);
  }

  /** A negative amount frees the budget. Objects without a user are not counted. */
  add(user: string | undefined, amount: number): void {
    if (user === undefined) return;
    this.#total += amount;
    const held = this.of(user) + amount;
    if (held === 0) this.#byUser.delete(user);
    else this.#byUser.set(user, held);
  }

  entries(): [user: string, amount: number][] {
    return [...this.#byUser];
  }

  /** Like {@link checkShare}. Without `budget.used`, the budget holds what has been added here. */
  check(allowance: Allowance | undefined, added: number, budget: Budget): Fault | null {
    if (allowance === undefined) return null;
    const { replacesIdle }: SharedBudgetRow = BUDGETS[budget.name];
    const held = this.of(allowance.user);
    if (budget.used !== undefined && !replacesIdle) return checkShare(allowance, held, added, budget);
    const { used = this.#total, room = Number.POSITIVE_INFINITY } = budget;
    return checkShare(allowance, held, added, { ...budget, used: this.#total, room: room + used - this.#total });
  }
}
