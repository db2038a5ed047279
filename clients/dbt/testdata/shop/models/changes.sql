select * from {{ source('raw', 'changes') }} -- a comment may end a model
