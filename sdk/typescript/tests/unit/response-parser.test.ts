import { type IncomingMessage, get } from 'node:http';
import { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';

import { expect, test } from 'vitest';

import { ResponseParser } from '../../packages/sdk/node/response-parser.ts';

/** For a longer run: `FUZZ_CASES=1000000 npx vitest run response-parser`. */
const CASES = Number(process.env['FUZZ_CASES'] ?? 5_000);

const OK = 'HTTP/1.1 200 OK\r\n';
const CHUNKED = `${OK}Transfer-Encoding: chunked\r\n\r\n`;
const VALID = [
  [`${OK}content-LENGTH:  4 \r\nX-Content-Length: 1\r\n\r\na\xe2\x82\xac`, 200, 'a€', true],
  [`${CHUNKED}1;a=b\r\n\xe2\r\nA\r\n\x82\xac12\r\n5678\r\n0\r\nX: y\r\n\r\n`, 200, '€12\r\n5678', true],
  ['HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 204\r\n\r\n', 204, '', true],
  ['HTTP/1.1 503 Busy\r\nConnection: x, Close\r\nContent-Length: 0\r\n\r\n', 503, '', false],
  ['HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}', 200, '{}', false],
  [`${OK}\r\nuntil the end`, 200, 'until the end', false],
] as const;

/** Parses `input` in pieces, as if the connection then closed. */
function parse(input: string, pieceSize = input.length) {
  const parser = new ResponseParser();
  let isComplete = false;
  let offset = 0;
  try {
    while (!isComplete && offset < input.length)
      isComplete = parser.push(input.slice(offset, (offset += pieceSize)));
  } catch (error) {
    if (!String(error).includes('the HTTP response has an invalid')) throw error;
    return 'malformed';
  }
  if (!isComplete && !parser.endsAtClose) return 'incomplete';
  return {
    status: parser.status,
    text: parser.text,
    isReusable: parser.isReusable && offset >= input.length,
  };
}

async function parseWithNode(input: string) {
  const socket = new Duplex({
    read: () => undefined,
    write() {
      this.push(input, 'latin1');
      this.push(null);
    },
  });
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get({ createConnection: () => socket }, resolve)
      .on('error', reject)
      .on('close', reject);
  });
  return { status: response.statusCode, text: await text(response) };
}

test.for(VALID)('%j is parsed in pieces of any size', ([input, status, text, isReusable]) => {
  for (let size = 1; size <= input.length; size++) {
    expect(parse(input, size)).toEqual({ status, text, isReusable });
    if (isReusable) expect(parse(input.slice(0, size - 1))).toBe('incomplete');
  }
  expect(parse(input + OK)).toMatchObject({ isReusable: false });
});

test('an ambiguous or endless response is malformed', () => {
  for (const input of [
    'SSH-2.0\r\n\r\n',
    'HTTP/1.1 101 Switching Protocols\r\n\r\n',
    `${OK}Content-Length: 1\r\nContent-Length: 2\r\n\r\nab`,
    `${OK}Content-Length: -1\r\n\r\n`,
    `${OK}Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n`,
    `${OK}Transfer-Encoding: gzip, chunked\r\n\r\n`,
    `${OK}Transfer-Encoding: chunked\xa0\r\n\r\n`,
    `${OK}X: y\r\r\n\r\n`,
    `${CHUNKED}0x1\r\n`,
    `${CHUNKED}1\r\nab\r\n`,
    OK + 'x'.repeat(70_000),
    CHUNKED + '0'.repeat(70_000),
  ]) {
    expect(parse(input), input.slice(0, 80)).toBe('malformed');
  }
});

test("a mutated response has one result for all piece sizes, which agrees with Node's parser", async () => {
  let state = 1;
  const below = (bound: number) => (state = (state * 48_271) % 2_147_483_647) % bound;
  const sample = () => VALID[below(VALID.length)]?.[0] ?? '';
  let compared = 0;
  for (let nth = 0; nth < CASES; nth++) {
    let input: string = sample();
    for (let edits = 1 + below(3); edits > 0; edits--) {
      const at = below(input.length + 1);
      const inserted = below(2)
        ? String.fromCharCode(below(256))
        : sample().slice(below(60)).slice(0, below(24));
      input = input.slice(0, at) + inserted + input.slice(at + below(3));
    }
    const result = parse(input);
    expect(parse(input, 1 + below(9)), JSON.stringify(input)).toEqual(result);
    if (typeof result === 'string') continue;
    // Node also validates the headers that the client does not read.
    const reference = await parseWithNode(input).catch(() => undefined);
    if (!reference) continue;
    expect(result, JSON.stringify(input)).toMatchObject(reference);
    compared += 1;
  }
  expect(compared).toBeGreaterThan(CASES / 20);
});
