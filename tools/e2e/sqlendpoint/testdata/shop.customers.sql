SELECT id::integer AS id, name::text AS "Full Name", tags::text[] AS tags, token::uuid AS token, photo::bytea AS photo,
  opens::time AS opens, score::real AS score
FROM (VALUES
  (10, 'Ann', ARRAY['new', 'two words'], '8c6f1f0e-6f4b-4a53-9d4e-0a1b2c3d4e5f', 'abc', '09:30:00', '1.5'),
  (20, 'Bob', NULL, NULL, NULL, NULL, NULL)
) AS v (id, name, tags, token, photo, opens, score)
