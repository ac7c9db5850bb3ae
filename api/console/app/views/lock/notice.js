// Explains a lock that is blocked after its lease has expired.

import { duration } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Alert, Owner } from '../../ui/parts.js';

/** @import { Schemas } from '../../data/types.js' */

/** @param {{ lock?: Schemas['LockView'], readAt: number }} props */
export const DelayNotice = ({ lock, readAt }) => lock?.delay !== undefined && html`<${Alert} tone="warn" title="Lock delay">
  The lease of <${Owner} name=${lock.owner} /> has expired. The lock is not granted for another ${duration(readAt + lock.delay - Date.now())}.
<//>`;
