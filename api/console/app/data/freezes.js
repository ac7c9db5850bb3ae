// The freezes of a tenant: filled from a listing, then changed by events.

/** @import { LiveFreeze, Schemas, Target } from './types.js' */

/** Returns the key or the prefix. The empty prefix stands for all keys. @param {Target} target */
export const textOf = ({ key, prefix }) => key ?? prefix ?? '';

/** @param {Target} target @param {string} key */
const includes = (target, key) => (target.key === undefined ? key.startsWith(textOf(target)) : key === target.key);

/** Returns true if every key of `inner` is a key of `outer`. @param {Target} outer @param {Target} inner */
export const contains = (outer, inner) => (outer.key === undefined ? includes(outer, textOf(inner)) : outer.key === inner.key);

/** Returns true if two targets have a key in common. @param {Target} a @param {Target} b */
export const overlap = (a, b) => includes(a, textOf(b)) || includes(b, textOf(a));

/** @param {string} a @param {string} b */
const compare = (a, b) => (a < b ? -1 : Number(a > b));

export class Freezes {
  /** @type {Map<string, LiveFreeze>} */
  #byId = new Map();
  /** An index, because the list of locks asks about each of its keys. @type {{ keys: Set<string>, prefixes: string[] } | undefined} */
  #index;

  get #targets() {
    return (this.#index ??= {
      keys: new Set([...this.#byId.values()].flatMap(({ key }) => key ?? [])),
      prefixes: [...this.#byId.values()].flatMap(({ prefix }) => prefix ?? []),
    });
  }

  /** Adds or changes a freeze that the server described at the time `at`. @param {Schemas['Freeze']} freeze @param {number} at */
  set({ id, key, prefix, owner, reason, frozenFor, expiresIn, noExpiry }, at) {
    const until = noExpiry ? undefined : at + (expiresIn ?? 0);
    this.#byId.set(id, { id, key, prefix, owner, reason, since: at - frozenFor, until });
    this.#index = undefined;
  }

  /** @param {Schemas['LockEvent']} event @param {number} at */
  applyEvent({ type, freeze }, at) {
    if (freeze && type === 'frozen') this.set(freeze, at);
    if (freeze && type === 'unfrozen') {
      this.#byId.delete(freeze.id);
      this.#index = undefined;
    }
  }

  /** @param {string} id */
  get(id) {
    return this.#byId.get(id);
  }

  /** Returns true if every key with this prefix is frozen. @param {string} prefix */
  coversPrefix(prefix) {
    return this.#targets.prefixes.some((frozen) => prefix.startsWith(frozen));
  }

  /** @param {string} key */
  covers(key) {
    return this.#targets.keys.has(key) || this.coversPrefix(key);
  }

  /** Returns the freezes that cover any key of any target, by key and then by id. @param {Target[]} targets */
  overlapping(...targets) {
    const found = [...this.#byId.values()].filter((freeze) => targets.some((target) => overlap(freeze, target)));
    return found.sort((a, b) => compare(textOf(a), textOf(b)) || compare(a.id, b.id));
  }
}
