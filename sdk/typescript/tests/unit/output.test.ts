import { expect, test } from 'vitest';

import { escape } from '../../packages/evermind/src/output.ts';

test('text is escaped for a terminal, and JSON keeps its value', () => {
  const hostile = 'é\u202e\u2028\u009b\u{e0041}';
  expect(escape(`${hostile}\x1b\n`)).toBe('é\\u202e\\u2028\\u009b\\udb40\\udc41\\u001b\n');
  expect(JSON.parse(escape(JSON.stringify(hostile)))).toBe(hostile);
});
