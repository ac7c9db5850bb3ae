// Highlights HCL, the only language of these pages that mdBook does not bundle.
hljs.registerLanguage('hcl', () => ({
  keywords: { literal: 'true false null' },
  contains: [
    hljs.HASH_COMMENT_MODE,
    hljs.QUOTE_STRING_MODE,
    hljs.NUMBER_MODE,
    { className: 'attr', begin: /\w+(?= *=)/ },
    { className: 'keyword', begin: /\w+(?=( "[^"]*")* \{)/ },
  ],
}));
for (const block of document.querySelectorAll('code.language-hcl')) hljs.highlightBlock(block);
