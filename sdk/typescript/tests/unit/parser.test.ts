import { expect, test } from 'vitest';

import { Parser } from '../../packages/sdk/node/parser.ts';

const OK = 'HTTP/1.1 200 OK\r\n';
const CHUNKED = `${OK}Transfer-Encoding: Chunked\r\n\r\n`;

test.for([
  [`${OK}Content-Length: 4\r\n\r\n€!`, 200, '€!', true],
  [`${OK}content-length:0\r\n\r\n`, 200, '', true],
  [`${CHUNKED}3;a=b\r\n€\r\nA\r\n0123\r\n6789\r\n0\r\nTrailer: 1\r\n\r\n`, 200, '€0123\r\n6789', true],
  ['HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\nHTTP/1.1 204\r\n\r\n', 204, '', true],
  [`${OK}Connection: Close\r\nContent-Length: 1\r\n\r\nx`, 200, 'x', false],
  ['HTTP/1.0 502 Bad Gateway\r\nContent-Length: 1\r\n\r\nx', 502, 'x', false],
] as const)(
  '%j is complete with its last byte, however it is split',
  ([message, status, text, isReusable]) => {
    const bytes = Buffer.from(message);
    for (let size = 1; size <= bytes.length; size++) {
      const parser = new Parser();
      for (let at = 0; at < bytes.length; at += size) {
        expect(parser.push(bytes.subarray(at, at + size))).toBe(at + size >= bytes.length);
      }
      expect([parser.status, parser.text, parser.isReusable]).toEqual([status, text, isReusable]);
    }
  },
);

test('a body without a length ends with its connection', () => {
  const parser = new Parser();
  expect([`${OK}\r\na`, 'b'].map((part) => parser.push(Buffer.from(part)))).toEqual([false, false]);
  expect([parser.text, parser.endsWithConnection, parser.isReusable]).toEqual(['ab', true, false]);
});

test('bytes after a response prevent the reuse of its connection', () => {
  const parser = new Parser();
  expect(parser.push(Buffer.from(`${OK}Content-Length: 1\r\n\r\nab`))).toBe(true);
  expect([parser.text, parser.isReusable]).toEqual(['a', false]);
});

test.for([
  ['another protocol', 'SSH-2.0\r\n\r\n'],
  ['a header without a name', `${OK}folded\r\n\r\n`],
  ['an endless header', `${OK}Long: ${'x'.repeat(70_000)}`],
  ['a negative length', `${OK}Content-Length: -1\r\n\r\n`],
  ['two lengths', `${OK}Content-Length: 1\r\nContent-Length: 2\r\n\r\n`],
  ['a length and chunks', `${OK}Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n`],
  ['an unknown coding', `${OK}Transfer-Encoding: gzip\r\n\r\n`],
  ['an invalid chunk size', `${CHUNKED}1x\r\n`],
  ['an overlong chunk', `${CHUNKED}1\r\nab\r\n`],
] as const)('%s is rejected', ([, message]) => {
  expect(() => new Parser().push(Buffer.from(message))).toThrow('not valid HTTP/1.1');
});
