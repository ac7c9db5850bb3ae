// The freezes of a tenant: filled from a listing, then changed by events.

/** @import { LiveFreeze, Schemas, Target } from './types.js' */

/** Returns the key or the prefix. The empty prefix stands for all keys. @param {Target} target */
export const textOf = ({ key, prefix }) => key ?? prefix ?? '';

/** @param {Target} target @param {string} key */
const includes = (target, key) => (target.key === undefined ? key.startsWith(textOf(target)) : key === target.key);

/** Returns true if two targets have a key in common. @param {Target} a @param {Target} b */
export const overlap = (a, b) => includes(a, textOf(b)) || includes(b, textOf(a));

export class Freezes {
  /** @type {Map<string, LiveFreeze>} */
  #keys = new Map();
  /** @type {Map<string, LiveFreeze>} */
  #prefixes = new Map();

  /** @param {Target} target */
  #mapOf = (target) => (target.key === undefined ? this.#prefixes : this.#keys);

  /** Adds or replaces a freeze that the server described at the time `at`. @param {Schemas['Freeze']} freeze @param {number} at */
  set(freeze, at) {
    const { key, prefix, owner, reason, frozenFor, expiresIn, noExpiry } = freeze;
    const until = noExpiry ? undefined : at + (expiresIn ?? 0);
    this.#mapOf(freeze).set(textOf(freeze), { key, prefix, owner, reason, since: at - frozenFor, until });
  }

  /** @param {Schemas['LockEvent']} event @param {number} at */
  applyEvent({ type, freeze }, at) {
    if (freeze && type === 'frozen') this.set(freeze, at);
    if (freeze && type === 'unfrozen') this.#mapOf(freeze).delete(textOf(freeze));
  }

  /** Returns the freeze of exactly this target. @param {Target} target */
  get(target) {
    return this.#mapOf(target).get(textOf(target));
  }

  /** Returns true if every key with this prefix is frozen. @param {string} prefix */
  coversPrefix(prefix) {
    for (const frozen of this.#prefixes.keys()) if (prefix.startsWith(frozen)) return true;
    return false;
  }

  /** @param {string} key */
  covers(key) {
    return this.#keys.has(key) || this.coversPrefix(key);
  }

  /** Returns the freezes that cover any key of a target, in key order. @param {Target} target */
  overlapping(target) {
    const found = [...this.#prefixes.values(), ...this.#keys.values()].filter((freeze) => overlap(freeze, target));
    return found.sort((a, b) => (textOf(a) < textOf(b) ? -1 : Number(textOf(a) > textOf(b))));
  }
}
