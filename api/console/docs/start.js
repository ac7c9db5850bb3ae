// Relative, so that the page also works behind a proxy that puts it under another path. No validator:
// it would send the document to another server.
SwaggerUIBundle({
  dom_id: "#swagger-ui",
  url: "../openapi.json",
  deepLinking: true,
  validatorUrl: null,
  displayRequestDuration: true,
});
